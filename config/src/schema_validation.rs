//! Which parts of a topic's records must carry a registered schema id.

use crate::value::Value;

/// The strategy for each part that is validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchemaValidation {
    pub key: Option<SubjectStrategy>,
    pub value: Option<SubjectStrategy>,
}

/// How the subject of a key or a value is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    Topic,
    Record,
    TopicRecord,
}

impl SchemaValidation {
    /// The topic keys that switch validation on: those for keys, then those for values.
    pub const SWITCHES: [&'static str; 4] = [
        "confluent.key.schema.validation",
        "redpanda.key.schema.id.validation",
        "confluent.value.schema.validation",
        "redpanda.value.schema.id.validation",
    ];
    const STRATEGIES: [&'static str; 4] = [
        "confluent.key.subject.name.strategy",
        "redpanda.key.subject.name.strategy",
        "confluent.value.subject.name.strategy",
        "redpanda.value.subject.name.strategy",
    ];

    /// `set` returns the topic's own value of a key.
    pub(crate) fn read(set: &dyn Fn(&str) -> Option<Value>) -> Self {
        let [key, value] = [0..2_usize, 2..4].map(|keys| {
            Self::SWITCHES[keys.clone()].iter().find(|it| set(it) == Some(Value::Bool(true)))?;
            let named = Self::STRATEGIES[keys].iter().find_map(|it| SubjectStrategy::of(&set(it)?));
            named.or(Some(SubjectStrategy::Topic))
        });
        Self { key, value }
    }

    /// Whether keys are validated, and whether values are.
    #[must_use]
    #[inline]
    pub fn parts(self) -> [bool; 2] {
        [self.key.is_some(), self.value.is_some()]
    }
}

impl SubjectStrategy {
    /// Reads the name of a Java class, with or without its package.
    pub(crate) fn of(value: &Value) -> Option<Self> {
        let Value::Text(class) = value else { return None };
        match class.rsplit('.').next()? {
            "TopicNameStrategy" => Some(Self::Topic),
            "RecordNameStrategy" => Some(Self::Record),
            "TopicRecordNameStrategy" => Some(Self::TopicRecord),
            _ => None,
        }
    }
}
