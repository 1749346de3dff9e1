//! Changes to all links of a finished page, so that no page can miss one.
//!
//! maud escapes `<`, `>` and `"` in text and in attribute values. Each pattern here has one of them, so
//! it matches only markup, and never a user's text.

/// Puts the path prefix in front of each URL that begins at the root.
pub(crate) fn with_prefix(html: String, prefix: &str) -> String {
    if prefix.is_empty() {
        return html;
    }
    ["href", "src", "action", "formaction"].into_iter().fold(html, |html, name| {
        html.replace(&format!(" {name}=\"/"), &format!(" {name}=\"{prefix}/"))
    })
}

/// Removes each `a.button` whose path `is_denied`. A link in a sentence stays.
pub(crate) fn without_buttons(html: &str, is_denied: &dyn Fn(&str) -> bool) -> String {
    let mut kept = String::with_capacity(html.len());
    for part in html.split_inclusive("</a>") {
        let link = part.rfind("<a ").filter(|at| button_path(&part[*at..]).is_some_and(is_denied));
        kept.push_str(&part[..link.unwrap_or(part.len())]);
    }
    kept
}

fn button_path(link: &str) -> Option<&str> {
    let (tag, _) = link.split_once('>')?;
    let classes = tag.split_once(" class=\"")?.1.split('"').next()?;
    let path = tag.split_once(" href=\"")?.1.split(['"', '?', '#']).next()?;
    classes.split(' ').any(|it| it == "button").then_some(path)
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    fn page(prefix: &str, has_button: bool) -> String {
        let text = r#"<a class="button" href="/delete">ü</a> href="#;
        let page = html! {
            a href="#main" title=(text) { (text) }
            img src={ (prefix) "/icon.svg" };
            form action={ (prefix) "/" } { input value="/path"; textarea { (text) } }
            @if has_button { a.button.small href={ (prefix) "/delete?a=1" } { "Delete" } }
            a href={ (prefix) "/delete" } { "in a sentence" }
            a.button href={ (prefix) "/send" } { "Send" }
            (text)
        };
        page.into_string()
    }

    #[test]
    fn links_change_and_text_does_not() {
        assert_eq!(with_prefix(page("", true), "/kafka"), page("/kafka", true));
        assert_eq!(without_buttons(&page("", true), &|path| path == "/delete"), page("", false));
    }
}
