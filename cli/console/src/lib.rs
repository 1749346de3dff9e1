//! The web console: a Kafka client that acts as the user who has logged in, and has no rights of
//! its own.
//!
//! ```text
//! server ─▶ guard ─▶ dispatch ─▶ login ─▶ route ─▶ pages ─▶ view ─▶ HTML or JSON
//!                                                    └─▶ viewer: cache ─▶ client ─▶ the cluster
//! ```
//!
//! `server` does the I/O on one thread, and runs each request on one of a few others. It shares
//! nothing with the broker's cores, and sends no request to the cluster while no page is open.
//! `oidc` gets a user's token from an identity provider, on threads that no page needs.

mod action;
mod assets;
mod cache;
mod claim;
mod decoding;
mod dispatch;
mod failure;
mod guard;
mod http;
mod links;
mod listeners;
mod login;
mod mechanisms;
mod node;
mod oidc;
mod own_broker;
mod pages;
mod params;
mod proxy;
mod readers;
mod recheck;
mod registry;
mod request;
mod response;
mod rights;
mod route;
mod samples;
mod server;
mod sessions;
mod settings;
mod snapshot;
mod state;
mod traffic;
mod url;
mod view;
mod viewer;

pub use self::claim::Claim;
pub use self::node::{ConsoleStartError, NodeConsole, StartedConsole};
pub use self::oidc::{ClaimNames, OidcOptions};
pub use self::pages::{change_routes, routes};
pub use self::server::Listener;
pub use self::settings::{
    DEFAULT_ADDRESS, LoginAttempt, NoteLogin, RegistrySettings, Settings, StandaloneOptions,
};
