//! Reports as text tables, an HTML page or a Markdown page.

pub(crate) mod html;
pub(crate) mod markdown;
pub(crate) mod scale;
mod svg;
pub(crate) mod table;
