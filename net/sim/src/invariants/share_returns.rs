//! A record does not return to its share group once its acceptance or rejection is confirmed. As in
//! Kafka, only a deposed leader that has not noticed yet may still deliver it.

use super::Report;
use crate::history::History;
use crate::history::deliveries::Exchange;

pub(super) fn check(history: &History, report: &mut Report) {
    for ((place, offset), all) in history.deliveries.by_record() {
        for confirmed in all.iter().filter_map(|delivery| delivery.confirmed) {
            let mut fetches = all.iter().map(|delivery| delivery.fetch);
            if let Some(fetch) = fetches.find(|fetch| must_know(fetch, &confirmed)) {
                report.violated(format!(
                    "offset {offset} of {place} was finished by {confirmed:?}, and returned in {fetch:?}"
                ));
            }
        }
    }
}

fn must_know(fetch: &Exchange, confirmed: &Exchange) -> bool {
    let may_be_deposed = fetch.broker != confirmed.broker && fetch.epoch_min < confirmed.epoch_max;
    confirmed.got <= fetch.sent && !may_be_deposed
}
