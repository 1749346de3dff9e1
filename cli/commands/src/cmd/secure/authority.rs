//! `odradek secure ca`: replaces the CA of a running cluster. Nodes read their stores again when the files change.
//!
//! | step | `ca.pem` | certificates | is first checked |
//! |---|---|---|---|
//! | `add` | both CAs | old | |
//! | `switch` | both CAs | new | every broker trusts the new CA |
//! | `drop` | the new CA | new | every broker has its new certificate |

use anyhow::{Context, Result, ensure};
use client::format::base64;
use security::tls::{describe, read_trusted};

use super::certificates::{Authority, CA_NAME, new_authority};
use super::directory::{Directory, read_text};
use super::{CA, CA_KEY, NEXT_KEY, admin, save, settings, use_next_key};
use crate::args::CaStep;

pub(super) fn run(dir: &Directory, step: CaStep) -> Result<()> {
    let (subject, ca) = (dir.upgraded_subject()?, dir.path.join(CA));
    let (trusted, has_next) = (read_text(&ca)?, dir.path.join(NEXT_KEY).exists());
    let (shown, command) = (ca.display(), format!("odradek secure ca {}", dir.path.display()));
    match step {
        CaStep::Add => {
            if !has_next {
                let new = new_authority()?;
                save(&ca, &format!("{}\n{}", trusted.trim_end(), new.certificate))?;
                save(&dir.path.join(NEXT_KEY), &new.key)?;
            }
            println!(
                "{shown} has the old and the new CA. Copy it to every node and every client, and \
                 restart the clients. Then run:\n\n  {command} switch"
            );
        }
        CaStep::Switch => {
            ensure!(
                has_next,
                "there is no new CA; run `{command} add` first, or `{command} drop` if you have switched already"
            );
            let next = Authority::read(&dir.path, NEXT_KEY)?;
            check_brokers(dir, &next, &trusted, &format!("copy {shown} to it"))?;
            let mut file = dir.admin()?;
            settings::set_certificate(&mut file, &next.for_admin()?);
            dir.hosts().iter().try_for_each(|it| next.certify(&dir.path, it, Some(&subject)))?;
            file.save()?;
            use_next_key(&dir.path)?;
            println!(
                "{}: the admin's new certificate. Replace every copy of this file.\n\n\
                 Back up {CA_KEY}, which is new, and copy each node's certificate to it. Then run:\n\n  \
                 {command} drop",
                file.path.display()
            );
        }
        CaStep::Drop => {
            ensure!(!has_next, "the nodes still use the old CA; run `{command} switch` first");
            let own = Authority::read(&dir.path, CA_KEY)?;
            // With a CA that this command has not made, the other certificates may be those of its issuers.
            ensure!(
                has_our_subject(&own) && read_trusted(trusted.as_bytes(), None)?.len() > 1,
                "{shown} has no replaced CA, so there is nothing to drop; begin with `{command} add`"
            );
            let only = pem(&own.certificate);
            check_brokers(dir, &own, &only, "copy its new certificate to it")?;
            save(&ca, &only)?;
            println!(
                "{shown} has only the new CA. Copy it to every node and every client. A node then \
                 closes the connections that have logged in with a certificate of the old CA."
            );
        }
    }
    Ok(())
}

fn has_our_subject(authority: &Authority) -> bool {
    describe(&authority.certificate).is_some_and(|it| it.subject.contains(CA_NAME))
}

/// Checks that every registered broker accepts a certificate of `signer`, and has one from the CAs in `trusted`.
fn check_brokers(dir: &Directory, signer: &Authority, trusted: &str, remedy: &str) -> Result<()> {
    let present = Authority::read(&dir.path, CA_KEY)?;
    let survey = admin::survey(&admin::as_node(dir, &present, &read_text(&dir.path.join(CA))?)?)?;
    let access = admin::as_node(dir, signer, trusted)?;
    survey.cluster.nodes.iter().filter(|it| it.is_broker).try_for_each(|it| {
        admin::wait_for_login(&it.address, &access).with_context(|| {
            format!("nothing was changed, because broker {} is not ready; {remedy}, and keep it running", it.id)
        })
    })
}

fn pem(certificate: &[u8]) -> String {
    let lines: String = certificate.chunks(PEM_LINE_BYTES).map(|it| base64(it) + "\n").collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

/// These give the 64 characters of a line.
const PEM_LINE_BYTES: usize = 48;
