//! Forms. A field shows the request's parameter of its name, or else its default.

use maud::{Html, html};

use crate::request::Request;
use crate::url::Url;

pub(crate) struct Form<'a> {
    request: &'a Request<'a>,
    /// That of the button.
    label: &'a str,
    fields: Vec<Field>,
    hidden: Vec<(&'static str, String)>,
}

struct Field {
    name: &'static str,
    label: String,
    kind: Kind,
    default: String,
    hint: String,
    is_required: bool,
}

enum Kind {
    /// With the input's type.
    Input(&'static str),
    Lines,
    Checkbox,
    /// Values with their labels.
    Choice(Vec<(String, String)>),
}

impl<'a> Form<'a> {
    pub(crate) fn new(request: &'a Request<'a>, label: &'a str) -> Self {
        Self { request, label, fields: Vec::new(), hidden: Vec::new() }
    }

    fn field(mut self, name: &'static str, label: &str, kind: Kind) -> Self {
        let (label, default, hint) = (label.to_owned(), String::new(), String::new());
        self.fields.push(Field { name, label, kind, default, hint, is_required: false });
        self
    }

    pub(crate) fn text(self, name: &'static str, label: &str) -> Self {
        self.field(name, label, Kind::Input("text"))
    }

    pub(crate) fn number(self, name: &'static str, label: &str) -> Self {
        self.field(name, label, Kind::Input("number"))
    }

    /// A text area. Browsers send its line ends as CR LF.
    pub(crate) fn lines(self, name: &'static str, label: &str) -> Self {
        self.field(name, label, Kind::Lines)
    }

    pub(crate) fn checkbox(self, name: &'static str, label: &str) -> Self {
        self.field(name, label, Kind::Checkbox)
    }

    /// `options` are values with their labels.
    pub(crate) fn choice<V: ToString, L: ToString>(
        self,
        name: &'static str,
        label: &str,
        options: impl IntoIterator<Item = (V, L)>,
    ) -> Self {
        let options = options.into_iter().map(|it| (it.0.to_string(), it.1.to_string()));
        self.field(name, label, Kind::Choice(options.collect()))
    }

    pub(crate) fn hidden(mut self, name: &'static str, value: impl ToString) -> Self {
        self.hidden.push((name, value.to_string()));
        self
    }

    fn last(mut self, change: impl FnOnce(&mut Field)) -> Self {
        if let Some(field) = self.fields.last_mut() {
            change(field);
        }
        self
    }

    /// Sets the default of the last field.
    pub(crate) fn default(self, value: impl ToString) -> Self {
        self.last(|field| field.default = value.to_string())
    }

    /// Explains the last field.
    pub(crate) fn hint(self, hint: &str) -> Self {
        self.last(|field| hint.clone_into(&mut field.hint))
    }

    /// The browser insists on the last field.
    pub(crate) fn required(self) -> Self {
        self.last(|field| field.is_required = true)
    }

    pub(crate) fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    pub(crate) fn label(&self) -> &str {
        self.label
    }

    /// A form in one row, which selects what this page shows.
    pub(crate) fn for_query(&self) -> Html {
        html! {
            form.card.query #query action=(self.request.path_url()) {
                (self.fields())
                button.primary { (self.label) }
            }
        }
    }

    pub(crate) fn for_change(&self, back: &Url) -> Html {
        let may_change = self.request.may_change();
        html! {
            form.card.change method="post" action=(self.request.path_url()) {
                @if !may_change { p.notice { (self.request.why_no_change()) } }
                (self.fields())
                .buttons {
                    @if self.label == "Preview" {
                        button.primary name="preview" value="true" { (self.label) }
                    } @else {
                        @if may_change { button.primary { (self.label) } }
                        button name="preview" value="true" { "Show the command" }
                    }
                    a.button href=(back) { "Cancel" }
                }
            }
        }
    }

    fn fields(&self) -> Html {
        html! {
            @for (name, value) in &self.hidden { input type="hidden" name=(name) value=(value); }
            @for field in &self.fields {
                (field.render(self.request.params.raw(field.name).unwrap_or(&field.default)))
            }
        }
    }
}

impl Field {
    fn render(&self, value: &str) -> Html {
        let Self { name, label, hint, is_required, .. } = self;
        let id = format!("field-{name}");
        let hint_id = (!hint.is_empty()).then(|| format!("hint-{name}"));
        html! {
            .field.tick[matches!(self.kind, Kind::Checkbox)] {
                label for=(id) { (label) }
                @match &self.kind {
                    Kind::Input(kind) => {
                        input id=(id) type=(kind) name=(name) value=(value) required[*is_required]
                            aria-describedby=[&hint_id] autocomplete="off" spellcheck="false";
                    }
                    Kind::Lines => {
                        // A parser drops one line end at the start of a text area.
                        textarea id=(id) name=(name) rows="5" required[*is_required]
                            aria-describedby=[&hint_id] spellcheck="false" { "\n" (value) }
                    }
                    Kind::Checkbox => {
                        input id=(id) type="checkbox" name=(name) value="true"
                            aria-describedby=[&hint_id] checked[value == "true"];
                    }
                    Kind::Choice(options) => {
                        select id=(id) name=(name) aria-describedby=[&hint_id] {
                            @for (choice, label) in options {
                                option value=(choice) selected[choice == value] { (label) }
                            }
                        }
                    }
                }
                @if let Some(hint_id) = &hint_id { small id=(hint_id) { (hint) } }
            }
        }
    }
}
