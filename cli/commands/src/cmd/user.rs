//! `odradek user …`.

use anyhow::{Context, Result, bail};
use client::cluster::Cluster;
use client::conn::password;
use client::facts::static_user;
use client::principal;
use client::users::{self, ITERATIONS, MECHANISMS, NewCredential};
use operations::words::{printable, some};
use serde_json::{Value, json};

use super::table;
use crate::args::UserCommand;

/// Runs one of the user commands.
pub(crate) fn run(command: UserCommand) -> Result<()> {
    match command {
        UserCommand::List { bootstrap, json } => {
            let users = users::describe(&mut bootstrap.connect()?, &[])?.into_iter();
            if json {
                table::print_json(users.map(|user| {
                    let logins = user.logins.unwrap_or_default().into_iter();
                    let logins =
                        logins.map(|(name, count)| json!({"mechanism": name, "iterations": count}));
                    json!({"user": user.name, "credentials": logins.collect::<Value>()})
                }));
                return Ok(());
            }
            let rows = users.map(|user| {
                let logins = user.logins.unwrap_or_default().into_iter().map(|(name, _)| name);
                vec![user.name, logins.collect::<Vec<_>>().join(", ")]
            });
            table::print(&["USER", "LOGS IN BY"], rows.collect());
        }
        UserCommand::Set { bootstrap, name } => {
            let name = principal::checked_user(&name)?;
            // Connect first, so that an unreachable broker is reported before the password prompt.
            let mut cluster = bootstrap.connect()?;
            let password = password::new(name)?;
            // A caller who changes its own password cannot log in for this afterwards.
            let still = other_password(&mut cluster, name);
            set_password(&mut cluster, name, &password)?;
            println!("{name} can log in with this password, by SCRAM-SHA-256 and SCRAM-SHA-512.");
            // A user may well have both kinds of login, so this is no failure.
            if let Some(still) = still {
                eprintln!("odradek: warning: {still}");
            } else if cluster.access().security.login.as_ref().is_some_and(|it| it.user == name) {
                eprintln!(
                    "odradek: note: this is your own login, so put the password into your file for \
                     --command-config too"
                );
            }
        }
        UserCommand::Remove { bootstrap, names } => {
            let mut cluster = bootstrap.connect()?;
            let mut remaining = Vec::new();
            for typed in &names {
                remaining.extend(remove(&mut cluster, typed)?);
            }
            if !remaining.is_empty() {
                bail!("{}", remaining.join("; "));
            }
        }
    }
    Ok(())
}

/// Gives a user this password for all SCRAM mechanisms.
pub(super) fn set_password(cluster: &mut Cluster, name: &str, password: &str) -> Result<()> {
    let credentials = MECHANISMS.map(|(_, mechanism, _)| NewCredential {
        mechanism,
        iterations: ITERATIONS,
        password,
    });
    users::alter(cluster, name, &credentials, &[])
}

/// Removes a user's SCRAM credentials. Returns how the user can still log in, if it can.
fn remove(cluster: &mut Cluster, typed: &str) -> Result<Option<String>> {
    // Earlier releases stored the `User:` prefix as part of the name.
    let is_stored = users::describe(cluster, &[typed])?.iter().any(|user| user.logins.is_ok());
    let name = if is_stored { typed } else { principal::user(typed) };
    let user = users::describe(cluster, &[name])?.into_iter().next();
    let logins = user.context("the broker's response has no entry for the user")?.logins;
    // A caller who removes itself cannot log in for this afterwards.
    let still = other_password(cluster, name);
    if logins.is_err() && still.is_some() {
        return Ok(still);
    }
    let mechanisms: Vec<&str> = logins?.into_iter().map(|(name, _)| name).collect();
    users::alter(cluster, name, &[], &mechanisms)?;
    match still {
        None => println!("Removed user {name}."),
        Some(_) => println!("Removed the SCRAM credentials of {name}."),
    }
    Ok(still)
}

/// Says where the user has a PLAIN password, which no request changes.
fn other_password(cluster: &mut Cluster, name: &str) -> Option<String> {
    let (found, name) = (static_user::find(cluster, name), printable(name));
    if found.plain_at.is_empty() && !found.unknown_at.is_empty() {
        eprintln!(
            "odradek: note: broker {} does not say whether its settings have a PLAIN user {name}, \
             whose password would still work",
            some(&found.unknown_at)
        );
    }
    (!found.plain_at.is_empty()).then(|| {
        format!(
            "{name} can still log in by PLAIN, with the password in the settings of broker {}. Remove \
             user_{name} from their JAAS settings, and restart them. For the admin of `odradek secure`, \
             run `odradek secure upgrade` instead",
            some(&found.plain_at)
        )
    })
}
