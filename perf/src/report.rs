//! Reports as text tables, an HTML page or a Markdown page.

pub(crate) mod html;
pub(crate) mod markdown;
mod svg;
pub(crate) mod table;
