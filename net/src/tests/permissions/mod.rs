//! Who may send what, in clusters with logins and an authorizer.

mod cluster;
mod kafka;
mod nodes;
mod requests;
mod resources;
mod walk;
