//! The BROKER_LOGGER config resource: this broker's log levels. They are local to the process, so
//! the controller is not involved and they are lost at a restart.

use std::borrow::Cow;

use config::alter::Op;
use logging::{Loggers, ROOT, Severity};
use net_core::error_codes::Failure;
use replication::controller::configs::{self, ConfigsChange};
use replication::image::ConfigResource;
use wire::error_code::ErrorCode;
use wire::msg::describe_configs::DescribeConfigsResourceResult;

use super::Cx;
use super::authz::Operation;

/// Every logger with its effective level, in the form of DescribeConfigs.
pub(super) fn describe(cx: &Cx) -> Vec<DescribeConfigsResourceResult<'static>> {
    let Some(levels) = &cx.core.node.loggers else { return Vec::new() };
    let described = logging::LOGGERS.iter().map(|&name| DescribeConfigsResourceResult {
        name,
        value: Some(levels.level(name).name()),
        config_source: config::Source::DynamicLogger.id(),
        ..DescribeConfigsResourceResult::default()
    });
    described.collect()
}

/// Changes logger levels. The resource must name this broker.
pub(super) fn alter(
    cx: &Cx,
    resource: &ConfigResource,
    change: &ConfigsChange,
    validate_only: bool,
) -> Result<(), Failure> {
    cx.permits_config(Operation::AlterConfigs, resource).map_err(Failure::bare)?;
    configs::check_keys(change).map_err(Failure::from)?;
    configs::check_broker_name(cx.core.node.id, &resource.name).map_err(Failure::from)?;
    let ConfigsChange::Incremental(operations) = change else {
        return Err(invalid_request("Unknown resource type BROKER_LOGGER"));
    };
    let levels = cx.core.node.loggers.as_deref();
    let changes = operations
        .iter()
        .map(|(name, op, value)| {
            check(levels, name, Op::from_id(*op).expect("checked with the keys"), value.as_deref())
        })
        .collect::<Result<Vec<_>, _>>()?;
    if let Some(levels) = levels.filter(|_| !validate_only) {
        levels.set(&changes);
        for (name, level) in changes {
            let level = level.map_or("inherited from the parent logger", Severity::name);
            logging::warn!(logger = name, level, "changed the level of a logger");
        }
    }
    Ok(())
}

fn check<'a>(
    levels: Option<&dyn Loggers>,
    name: &'a str,
    op: Op,
    level: Option<&str>,
) -> Result<(&'a str, Option<Severity>), Failure> {
    let known = || match levels.is_some() && logging::LOGGERS.contains(&name) {
        true => Ok(()),
        false => Err(invalid_config(format!("Logger {name} does not exist!"))),
    };
    let not_of_loggers = |op: &str| {
        Err(invalid_request(format!(
            "{op} operation is not allowed for the BROKER_LOGGER resource"
        )))
    };
    match op {
        Op::Set => {
            known()?;
            let level = level.unwrap_or_default();
            let found = Severity::named(level).ok_or_else(|| {
                invalid_config(format!(
                    "Cannot set the log level of {name} to {level} as it is not a supported log \
                     level. Valid log levels are DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
                ))
            })?;
            Ok((name, Some(found)))
        }
        Op::Delete => {
            known()?;
            if name == ROOT {
                let text = "Removing the log level of the root logger is not allowed";
                return Err(invalid_request(text));
            }
            Ok((name, None))
        }
        Op::Append => not_of_loggers("APPEND"),
        Op::Subtract => not_of_loggers("SUBTRACT"),
    }
}

fn invalid_config(text: String) -> Failure {
    Failure::new(ErrorCode::INVALID_CONFIG, text)
}

fn invalid_request(text: impl Into<Cow<'static, str>>) -> Failure {
    Failure::new(ErrorCode::INVALID_REQUEST, text)
}
