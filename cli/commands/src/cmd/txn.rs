//! `odradek txn …`: lists, describes and aborts transactions.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use client::gaps::Gaps;
use client::partitions::in_short;
use client::transactions::{self, Transaction};

use super::table::print;
use crate::args::TxnCommand;

/// Runs one of the transaction commands.
pub(crate) fn run(command: TxnCommand) -> Result<()> {
    match command {
        TxnCommand::List { bootstrap, state, open_for } => {
            let (mut cluster, mut gaps) = (bootstrap.connect_briefly()?, Gaps::default());
            let states: Vec<&str> = state.iter().map(String::as_str).collect();
            let open_for_ms =
                open_for.map_or(-1, |time| i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
            let listed = transactions::list(&mut cluster, &states, open_for_ms, &mut gaps)?;
            let rows =
                listed.into_iter().map(|it| vec![it.id, it.producer_id.to_string(), it.state]);
            print(&["TRANSACTIONAL-ID", "PRODUCER-ID", "STATE"], rows.collect());
            gaps.finish()
        }
        TxnCommand::Describe { bootstrap, ids } => {
            let (mut cluster, mut gaps) = (bootstrap.connect_briefly()?, Gaps::default());
            for id in &ids {
                if let Some(txn) = gaps.keep(transactions::describe(&mut cluster, id)) {
                    println!("{}", sentence(id, &txn));
                }
            }
            gaps.finish()
        }
        TxnCommand::Abort { bootstrap, ids } => {
            let mut cluster = bootstrap.connect()?;
            ids.iter().try_for_each(|id| {
                transactions::abort(&mut cluster, id)?;
                println!("Aborted what {id} had open, and fenced its producer.");
                Ok(())
            })
        }
    }
}

/// A one-line summary of a transactional id and its latest transaction.
fn sentence(id: &str, txn: &Transaction) -> String {
    let Transaction { state, producer_id, producer_epoch, timeout_ms, .. } = txn;
    let mut said = format!(
        "{id} is {state}: producer {producer_id} in epoch {producer_epoch}, timeout {timeout_ms} ms"
    );
    if !txn.partitions.is_empty() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        let open_s = now_ms.saturating_sub(txn.start_ms).max(0) / 1_000;
        said.push_str(&format!(", open for {open_s} s in {}", in_short(&txn.partitions)));
    }
    said
}
