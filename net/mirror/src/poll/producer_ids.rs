//! Reports to the controller which producer ids an Odradek source has skipped. The source never issues those, so in a
//! copy they belong to this cluster's own producers. This cluster keeps their producer state when it takes over the
//! writes, and so still recognizes a retried batch as a duplicate.

use replication::mirror::Mirror;
use replication::mirror::poll::problems::Findings;
use wire::error_code::ErrorCode;
use wire::mirror_facts::problem;
use wire::msg::describe_facts::{DescribeFactsRequest, DescribeFactsResponse};
use wire::msg::report_mirror::{ReportMirrorRequest, SkippedProducerIds};

use super::Poller;
use super::listing::{Listing, check};
use crate::source::{Source, SourceError};

/// What a poller remembers about its requests for the source's skipped ids.
#[derive(Default)]
pub(super) struct ProducerIds {
    /// Whether the source has denied the request. It is not sent again, because the source would log each denial.
    is_denied: bool,
}

impl ProducerIds {
    /// Reads the skipped ids, and reports a change to the controller. After any failure it reports an empty range,
    /// because the source may have copied a third cluster since the last poll. Returns false if the source was
    /// unreachable or the report failed, so that a switch waits for another poll.
    pub(super) async fn poll(
        &mut self,
        poller: &Poller,
        (mirror, source): (&Mirror, &Source),
        listing: &Listing,
        findings: &mut Findings,
    ) -> bool {
        let has_old_ids = poller.core.with_image(|it| it.own_producer_ids().old_end > 0);
        let outcome = if has_old_ids && !self.is_denied { read(source).await } else { Ok(None) };
        if outcome == Err(SourceError::Rejected(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)) {
            self.is_denied = true;
            logging::info!(
                "mirror {}: the source does not tell its producer ids, so a batch may be written twice when \
                 this cluster takes over; to prevent that, allow DESCRIBE on the cluster there",
                mirror.name
            );
        }
        let has_response = !outcome.as_ref().is_err_and(|it| it.cause() == problem::UNREACHABLE);
        let ids = outcome.ok().flatten().filter(|it| it.peer == poller.core.node.cluster_id);
        let ids = ids.unwrap_or_default();
        if mirror.skipped_by_source == (ids.start..ids.end) {
            return has_response;
        }
        let report = ReportMirrorRequest { skipped_producer_ids: Some(ids), ..Default::default() };
        poller.report(listing, report, findings).await.is_some() && has_response
    }
}

/// Requests the skipped ids. If the source is not Odradek, this fails without sending a request.
async fn read(source: &Source) -> Result<Option<SkippedProducerIds>, SourceError> {
    let frame = source.call(None, &DescribeFactsRequest::default()).await?;
    let response: DescribeFactsResponse = frame.read()?;
    check(response.error_code)?;
    Ok(response.skipped_producer_ids)
}
