//! What all requests to a console share.

use std::sync::Arc;

use crate::cache::ByType;
use crate::mechanisms::Mechanisms;
use crate::sessions::Sessions;
use crate::settings::Settings;
use crate::viewer::Viewer;

pub(crate) struct Console {
    pub(crate) settings: Settings,
    pub(crate) sessions: Sessions,
    pub(crate) mechanisms: Mechanisms,
    /// The one viewer of a cluster without logins. With logins it sees only the login page.
    pub(crate) anonymous: Arc<Viewer>,
    pub(crate) shared: ByType,
}

impl Console {
    pub(crate) fn new(settings: Settings, port: u16) -> Self {
        let anonymous = Viewer::new(settings.access.clone());
        let mechanisms = Mechanisms::new(&settings.mechanisms, &settings.plain_users);
        Self {
            sessions: Sessions::new(port),
            mechanisms,
            anonymous,
            shared: ByType::default(),
            settings,
        }
    }

    /// Ends old sessions, and frees what no open page needs.
    pub(crate) fn expire(&self) {
        self.anonymous.release_if_idle();
        self.sessions.expire();
    }
}
