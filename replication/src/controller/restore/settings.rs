//! Restores a config, an ACL, a quota or a credential, with the checks of the request that once set it.

use wire::record::metadata::{ConfigRecord, MetadataRecord, UserScramCredentialRecord};

use crate::controller::acls::{CreateAcls, NewAcl};
use crate::controller::configs::{AlterConfigs, AlterResource, ConfigsChange};
use crate::controller::credentials::{AlterCredentials, CredentialChange};
use crate::controller::quotas::{AlterQuotas, QuotaChange};
use crate::controller::tier::RETENTION_HOLD;
use crate::controller::{Controller, Decision, OperationContext, Rejection};
use crate::image::{ConfigResource, ResourceKind, ScramCredential};

/// Why a setting was left out, if it was.
type Restored = Decision<Result<(), String>>;

impl Controller {
    pub(super) fn restore_setting(
        &mut self,
        turn: &mut OperationContext<'_>,
        record: &[u8],
    ) -> Restored {
        match MetadataRecord::decode(record).map(|(record, _)| record) {
            // The lost cluster's hold must not end that of the restore.
            Ok(MetadataRecord::Config(it)) if it.name == RETENTION_HOLD => {
                Decision::unchanged(Ok(()))
            }
            Ok(MetadataRecord::Config(config)) => self.restore_config(config),
            Ok(MetadataRecord::UserScramCredential(user)) => self.restore_credential(user),
            Ok(MetadataRecord::AccessControlEntry(it)) => {
                let what = format!("an ACL of {} on {}", it.principal, it.resource_name);
                let acl = NewAcl {
                    resource_type: it.resource_type,
                    resource_name: it.resource_name,
                    pattern_type: it.pattern_type,
                    principal: it.principal,
                    host: it.host,
                    operation: it.operation,
                    permission_type: it.permission_type,
                };
                self.add_acls(turn, &CreateAcls(vec![acl]), true).map(|all| outcome(&what, all))
            }
            Ok(MetadataRecord::ClientQuota(it)) => {
                let what = format!("the quota {}", it.key);
                let entity = it.entity.into_iter().map(|it| (it.entity_type, it.entity_name));
                let limits = vec![(it.key, Some(it.value))];
                let changes = vec![QuotaChange { entity: entity.collect(), limits }];
                let request = AlterQuotas { changes, validate_only: false };
                self.alter_quotas(&request).map(|all| outcome(&what, all))
            }
            Ok(other) => Decision::unchanged(Err(format!("{} is no setting", other.name()))),
            Err(error) => Decision::unchanged(Err(format!("a setting is unreadable: {error}"))),
        }
    }

    fn restore_config(&mut self, config: ConfigRecord) -> Restored {
        let kind = ResourceKind::from_code(config.resource_type);
        let what = format!("the config {} of {kind:?} '{}'", config.name, config.resource_name);
        let resource = ConfigResource::new(kind, &config.resource_name);
        let operation = if config.value.is_some() { SET } else { DELETE };
        let change = ConfigsChange::Incremental(vec![(config.name, operation, config.value)]);
        let resources = vec![AlterResource { resource, change }];
        let altered = self.alter_configs(&AlterConfigs {
            resources,
            validate_only: false,
            may_raise_features: true,
        });
        altered.map(|all| outcome(&what, all.into_iter().map(|it| it.result)))
    }

    /// A user of the new cluster keeps its password, or the restore could lock out its own operator.
    fn restore_credential(&mut self, record: UserScramCredentialRecord) -> Restored {
        let UserScramCredentialRecord { name, mechanism, salt, stored_key, server_key, iterations } =
            record;
        if self.image.scram().get(mechanism, &name).is_some() {
            return Decision::unchanged(Ok(()));
        }
        let what = format!("the password of {name}");
        let credential = Some(ScramCredential { salt, stored_key, server_key, iterations });
        let request =
            AlterCredentials(vec![CredentialChange { user: name, mechanism, credential }]);
        self.alter_credentials(&request)
            .map(|all| outcome(&what, all.into_iter().map(|it| it.result)))
    }
}

fn outcome(what: &str, all: impl IntoIterator<Item = Result<(), Rejection>>) -> Result<(), String> {
    all.into_iter().collect::<Result<(), _>>().map_err(|why| format!("{what} is rejected: {why}"))
}

/// Kafka's codes of the operations on a config.
const SET: i8 = 0;
const DELETE: i8 = 1;
