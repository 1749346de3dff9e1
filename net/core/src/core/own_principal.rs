//! Finds the principal that this node has when it logs in at other controllers.

use config::logins::MechanismKind;
use security::oauth::openid::Stated;

use super::node::Node;
use crate::calls::connections::Principal;

impl Node {
    /// The principal that this node's own controller listener would give to the node. `None` if it has no such
    /// listener, no rule gives it a name, or it has no token yet. Nor does `User:ANONYMOUS` count, which every peer is.
    pub fn own_principal(&self) -> Option<Principal> {
        let name = self.config.controller_listener_name();
        let mut listeners = self.controller_listeners.iter();
        let listener = listeners.find(|it| it.name.eq_ignore_ascii_case(name))?;
        let outgoing = &self.outgoing.to_controllers;
        let Some(login) = &self.config.to_controllers().login else {
            let asks = self.config.tls(&listener.name).is_some_and(|it| it.client_auth != "none");
            let (tls, subject) =
                listener.tls.as_ref().zip(outgoing.expiry.subject()).filter(|_| asks)?;
            return Some(Principal::user(&tls.rules.apply(&subject)?));
        };
        let user = match login.mechanism {
            MechanismKind::Gssapi => listener.kerberos.as_ref()?.user_of(&login.user)?,
            MechanismKind::OAuthBearer => {
                let claim = &listener.logins.as_ref()?.oauth.as_ref()?.user_claim;
                Stated::by(outgoing.token.as_ref()?.held()?.reveal())?.text(claim)?.to_owned()
            }
            _ => login.user.clone(),
        };
        Some(Principal::user(&user))
    }
}
