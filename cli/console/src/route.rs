//! A row of the [table of routes](crate::pages), and the checks that follow from it.

use anyhow::{Result, bail, ensure};

use crate::params::{Params, table_of};
use crate::request::Request;
use crate::response::Response;
use crate::rights::Right;

pub(crate) struct Route {
    /// A segment in capitals stands for any name.
    pub(crate) path: &'static str,
    pub(crate) right: Right,
    pub(crate) handler: Handler,
    pub(crate) is_change: bool,
    pub(crate) body_bytes_max: usize,
    destroys: bool,
    values: Names,
    lists: Names,
    flags: Names,
    tables: Names,
}

/// Gets the names in the path, in their order.
type Handler = fn(&Request<'_>, &[&str]) -> Result<Response>;

type Names = &'static [&'static str];

impl Route {
    /// A route that only reads. It takes GET, and ignores unknown parameters.
    pub(crate) const fn page(path: &'static str, right: Right, handler: Handler) -> Self {
        Self {
            path,
            right,
            handler,
            is_change: false,
            body_bytes_max: SMALL_BODY_BYTES,
            destroys: false,
            values: &[],
            lists: &[],
            flags: &[],
            tables: &[],
        }
    }

    /// A [change](crate::action). It takes GET and POST, `preview`, `dry_run` and `confirm`. A POST
    /// with any other parameter that the row does not declare is rejected.
    pub(crate) const fn change(path: &'static str, right: Right, handler: Handler) -> Self {
        Self { is_change: true, body_bytes_max: FORM_BYTES, ..Self::page(path, right, handler) }
    }

    /// The parameters that take one value. Hidden fields and what a plan pins count too.
    pub(crate) const fn values(self, values: Names) -> Self {
        Self { values, ..self }
    }

    /// The parameters that may repeat.
    pub(crate) const fn lists(self, lists: Names) -> Self {
        Self { lists, ..self }
    }

    /// The parameters that are true or false.
    pub(crate) const fn flags(self, flags: Names) -> Self {
        Self { flags, ..self }
    }

    /// The tables of a change's preview, each of which takes `KEY.page` and the like.
    pub(crate) const fn tables(self, tables: Names) -> Self {
        Self { tables, ..self }
    }

    pub(crate) const fn body(self, body_bytes_max: usize) -> Self {
        Self { body_bytes_max, ..self }
    }

    /// Without `confirm=true` the change is only previewed, whatever its plan says. A change that
    /// destroys something only with certain values leaves that to its plan.
    pub(crate) const fn destroys(self) -> Self {
        Self { destroys: true, ..self }
    }

    /// The names in `path`, if it is this route's.
    pub(crate) fn names_in<'a>(&self, path: &'a [String]) -> Option<Vec<&'a str>> {
        let (mut given, mut names) = (path.iter(), Vec::new());
        for own in self.path.split('/').filter(|it| !it.is_empty()) {
            let segment = given.next()?.as_str();
            if own.starts_with(char::is_uppercase) {
                names.push(segment);
            } else if own != segment {
                return None;
            }
        }
        given.next().is_none().then_some(names)
    }

    pub(crate) fn parameters(&self) -> Vec<&'static str> {
        [self.values, self.lists, self.flags].concat()
    }

    /// Checks the parameters of a change, and sets `preview` if the change must not be made.
    pub(crate) fn admit(&self, params: &mut Params, is_post: bool) -> Result<()> {
        if !self.is_change {
            return Ok(());
        }
        if is_post {
            self.check(params)?;
        }
        let is_unconfirmed = is_post && self.destroys && !params.flag("confirm");
        let (is_preview, is_dry_run) =
            (params.strict_flag("preview")?, params.strict_flag("dry_run")?);
        params.remove("dry_run");
        if is_preview || is_dry_run || is_unconfirmed {
            params.set("preview", "true");
        }
        Ok(())
    }

    fn check(&self, params: &Params) -> Result<()> {
        let known = [self.values, self.lists, self.flags, STEPS].concat();
        for name in params.names() {
            if !known.contains(&name) && !table_of(name).is_some_and(|it| self.tables.contains(&it))
            {
                bail!(
                    "this change has no parameter '{name:.40}', so nothing was changed; it takes {}",
                    known.join(", ")
                );
            }
            // A form may send the same value in a hidden field and with its button.
            let is_single =
                params.raw(name).is_some_and(|last| params.all(name).all(|it| it == last));
            ensure!(
                is_single || self.lists.contains(&name),
                "{name} takes one value, but has {}, so nothing was changed; send one request for each value",
                params.all(name).count()
            );
            if self.flags.contains(&name) && params.get(name).is_some() {
                params.strict_flag(name)?;
            }
        }
        Ok(())
    }
}

const STEPS: Names = &["preview", "dry_run", "confirm"];
/// Enough for the login form, with the longest name and password in percent-encoding.
pub(crate) const SMALL_BODY_BYTES: usize = 8 << 10;
/// Enough for a few fields, one of which may be a name of 32 KiB in percent-encoding.
const FORM_BYTES: usize = 128 << 10;
/// Enough for a record of 1 MiB in any encoding, or a value that lists every partition.
pub(crate) const LARGE_BODY_BYTES: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::Page;

    const RESET: Route =
        Route::change("/groups/GROUP/reset", Right::Login, |_, _| Ok(Page::new("").into()))
            .values(&["topic"])
            .lists(&["configs"])
            .flags(&["all"])
            .tables(&["offsets"])
            .destroys();

    /// Whether a POST with this body only previews.
    fn previews(body: &str) -> Result<bool> {
        let mut params = Params::default();
        params.add_json(body.as_bytes())?;
        RESET.admit(&mut params, true)?;
        Ok(params.flag("preview"))
    }

    #[test]
    fn a_change_rejects_what_it_would_ignore() {
        for (body, error) in [
            (r#"{"partition": 0}"#, "no parameter 'partition'"),
            (r#"{"topics": []}"#, "no parameter 'topics'"),
            (r#"{"topics.filter": "a"}"#, "no parameter 'topics.filter'"),
            (r#"{"topic": ["a", "b"]}"#, "one value, but has 2"),
            (r#"{"topic": []}"#, "one value, but has 0"),
            (r#"{"topic": "a", "topic": "b"}"#, "the same name twice"),
            (r#"{"all": "yes"}"#, "all must be true or false"),
            (r#"{"dry_run": "yes"}"#, "dry_run must be true or false"),
        ] {
            let found = previews(body).expect_err(body).to_string();
            assert!(found.contains(error), "{body}: {found}");
        }
        for body in [
            r#"{"configs": {"a": 1, "b": ":"}, "topic": null, "offsets.page": 2}"#,
            r#"{"configs": [], "preview": [true, true], "all": ""}"#,
        ] {
            assert!(previews(body).is_ok(), "{body}");
        }
        let mut params = Params::default();
        params.add_encoded("unknown=1&topic=a&topic=b").expect("a query");
        assert!(RESET.admit(&mut params, false).is_ok());
    }

    #[test]
    fn a_dry_run_and_an_unconfirmed_destruction_only_preview() {
        for (body, is_preview) in [
            (r#"{"confirm": true, "dry_run": false}"#, false),
            (r#"{"confirm": true, "dry_run": true, "preview": false}"#, true),
            (r#"{"confirm": true, "dry_run": false, "preview": true}"#, true),
            (r#"{"preview": false}"#, true),
        ] {
            assert_eq!(previews(body).ok(), Some(is_preview), "{body}");
        }
    }
}
