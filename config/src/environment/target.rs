//! The settings that an image derives from its variables once the listeners are known.

use std::sync::Arc;

use super::{bitnami, error_of, jaas_sections, secrets};
use crate::client::ClientLogin;
use crate::error::{LoadError, Origin};
use crate::jaas_file::JaasFile;
use crate::join::Added;
use crate::keys::{self, Settings};
use crate::layer::{Layers, Static};
use crate::listener::Listener;
use crate::listener_settings::PerListenerSettings;
use crate::notes::Notes;
use crate::providers::Variables;

/// The configuration to which derived settings are added.
pub(crate) struct Target<'a> {
    pub(crate) variables: &'a Variables,
    pub(crate) settings: &'a Settings,
    /// The listeners that this node opens or connects to.
    pub(crate) listeners: &'a [Listener],
    pub(crate) added: Option<&'a mut Added>,
    pub(crate) layers: &'a mut Layers,
    pub(crate) of_listeners: &'a mut PerListenerSettings,
    pub(crate) notes: &'a mut Notes,
}

impl<'a> Target<'a> {
    /// Adds stores and logins. Returns the SCRAM users with which a new cluster begins.
    pub(crate) fn derive(mut self) -> Result<Vec<ClientLogin>, LoadError> {
        secrets::apply(&mut self)?;
        let file =
            JaasFile::named_in(self.variables).or_else(|| bitnami::jaas_file(self.variables));
        if let Some(file) = file {
            jaas_sections::apply(&file, &mut self)?;
        }
        bitnami::apply(&mut self)
    }

    /// The value of a variable, which then counts as used. As in the images' scripts, an empty
    /// variable is not set.
    pub(super) fn variable(&mut self, name: &str) -> Option<&'a str> {
        self.notes.idle.remove(name);
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn is_set(&self, key: &str) -> bool {
        self.layers.fixed.contains_key(key)
    }

    pub(super) fn is_set_by_option(&self, key: &str) -> bool {
        self.layers
            .fixed
            .get(key)
            .is_some_and(|it| matches!(it.origin, Origin::Set | Origin::Flag(_)))
    }

    /// Sets a TLS key. It must not be a field of [`Settings`], which have been read already.
    pub(super) fn set(&mut self, variable: &str, key: &str, text: &str) -> Result<(), LoadError> {
        let row = keys::broker_key(key).expect("a key of the table");
        let value = row.parse(text).map_err(|why| error_of(variable, format!("{key}: {why}")))?;
        let origin = Origin::Environment(variable.to_owned());
        Arc::make_mut(&mut self.layers.fixed).insert(row.name, Static { value, origin });
        Ok(())
    }

    /// Like [`Self::set`], unless the key is set.
    pub(super) fn fill(&mut self, variable: &str, key: &str, text: &str) -> Result<(), LoadError> {
        if self.is_set(key) { Ok(()) } else { self.set(variable, key, text) }
    }

    /// Sets `listener.name.NAME`.
    pub(super) fn set_of_listener(
        &mut self,
        variable: &str,
        name: &str,
        text: &str,
    ) -> Result<(), LoadError> {
        let put = self.of_listeners.put(name, text, Origin::Environment(variable.to_owned()));
        put.map_err(|why| error_of(variable, why))
    }
}
