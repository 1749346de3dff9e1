//! What the settings of topics and of brokers share.
//!
//! `edit` has the fields of a form and reads them. `values` finds each value before and after that
//! edit, and `danger` what the differences destroy. `tables` shows settings and differences.

pub(crate) mod danger;
pub(crate) mod edit;
pub(crate) mod tables;
pub(crate) mod values;
