//! A schema as a list of types that refer to each other by position, so that they can form cycles.

use crate::json::Json;

/// A position in [`Schema::types`].
pub(super) type Id = usize;
/// The keys that Avro does not reserve, in their order.
pub(super) type Properties = Vec<(String, Json)>;

pub(crate) struct Schema {
    pub(super) types: Vec<Type>,
    pub(super) root: Id,
    /// The types before this id come from references.
    pub(super) first_own: Id,
    /// The root of each reference.
    pub(super) references: Vec<Id>,
}

#[derive(Default)]
pub(super) struct Type {
    pub kind: Kind,
    /// The full name of a named type, and else a word such as `int` or `array`.
    pub name: String,
    pub doc: Option<String>,
    /// Full names.
    pub aliases: Vec<String>,
    pub properties: Properties,
    /// The logical type. It is set only if it is valid for this type.
    pub logical: Option<Logical>,
    /// The type's fields, symbols or branches.
    pub members: Members,
}

#[derive(Default)]
pub(super) enum Kind {
    /// A name that is used before its definition. None is left after parsing.
    #[default]
    Undefined,
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Array(Id),
    Map(Id),
    /// `shapes` counts the branches of each [`Shape`], up to 255.
    Union {
        branches: Vec<Id>,
        shapes: [u8; 6],
    },
    Record {
        fields: Vec<Field>,
        is_error: bool,
    },
}

pub(super) struct Field {
    pub name: String,
    pub ty: Id,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `None` is ascending.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

/// A logical type. `digits` are the digits of a second's fraction.
#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal {
        precision: usize,
        scale: usize,
    },
    Date,
    Time {
        digits: u32,
    },
    Timestamp {
        digits: u32,
        is_local: bool,
    },
    Uuid,
    Duration,
    /// The logical type's values look like those of the underlying type.
    Plain,
}

/// The kinds of JSON values.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// Names with their positions, sorted by name.
#[derive(Default)]
pub(super) struct Members(Vec<(String, usize)>);

impl Type {
    pub(super) fn is_named(&self) -> bool {
        matches!(
            self.kind,
            Kind::Fixed(_) | Kind::Enum { .. } | Kind::Record { .. } | Kind::Undefined
        )
    }

    /// What the type's values usually decode to. NaN is one of the exceptions.
    pub(super) fn shape(&self) -> Shape {
        match (&self.kind, self.logical) {
            (_, Some(Logical::Decimal { .. })) => Shape::Number,
            (_, Some(_)) | (Kind::Bytes | Kind::String | Kind::Fixed(_) | Kind::Enum { .. }, _) => {
                Shape::String
            }
            (Kind::Null | Kind::Undefined, _) => Shape::Null,
            (Kind::Boolean, _) => Shape::Boolean,
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => Shape::Number,
            (Kind::Array(_), _) => Shape::Array,
            (Kind::Map(_) | Kind::Record { .. } | Kind::Union { .. }, _) => Shape::Object,
        }
    }

    /// Whether other tools call this branch of a union `name`: they leave out its namespace, or add
    /// its logical type as in `long.timestamp-millis`.
    pub(super) fn is_also_called(&self, name: &str) -> bool {
        match name.strip_prefix(self.name.as_str()).and_then(|rest| rest.strip_prefix('.')) {
            Some(logical) => self
                .properties
                .iter()
                .any(|(key, value)| key == "logicalType" && value.as_str() == Some(logical)),
            None => self.is_named() && split(&self.name).1 == name,
        }
    }

    /// For messages.
    pub(super) fn describe(&self) -> String {
        let prefix = match self.kind {
            Kind::Fixed(_) => "fixed ",
            Kind::Enum { .. } => "enum ",
            Kind::Record { .. } => "record ",
            _ => "",
        };
        [prefix, &self.name].concat()
    }
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }
}

impl Shape {
    pub(super) fn of(value: &Json) -> Self {
        match value {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Boolean,
            Json::Number(_) => Self::Number,
            Json::String(_) => Self::String,
            Json::Array(_) => Self::Array,
            Json::Object(_) => Self::Object,
        }
    }
}

impl Members {
    /// Fails with a name that occurs twice.
    pub(super) fn new(names: &mut dyn Iterator<Item = &String>) -> Result<Self, String> {
        let mut sorted: Vec<(String, usize)> = names.cloned().zip(0..).collect();
        sorted.sort();
        match sorted.array_windows().find(|[one, next]| one.0 == next.0) {
            Some([(name, _), _]) => Err(name.clone()),
            None => Ok(Self(sorted)),
        }
    }

    pub(super) fn position(&self, name: &str) -> Option<usize> {
        let at = self.0.binary_search_by(|member| member.0.as_str().cmp(name)).ok()?;
        Some(self.0[at].1)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|member| member.0.as_str())
    }
}

/// The namespace of a full name, which may be empty, and the rest.
pub(super) fn split(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
