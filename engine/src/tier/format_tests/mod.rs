//! Tests of the formats and the catalog.

mod catalog;
mod formats;
