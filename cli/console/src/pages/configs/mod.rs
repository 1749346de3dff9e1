//! What the settings of topics and of brokers share.
//!
//! `edit` has the fields of a form and reads them, and `tables` shows settings and differences.
//! [`client::configs`] finds each value before and after an edit, and what the differences destroy.

pub(crate) mod edit;
pub(crate) mod tables;
