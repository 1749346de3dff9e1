//! Tracks when a certificate in use expires, and warns in advance.

use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use security::tls::Certificate;

/// The expiry of the certificate for new connections; all cores share it.
#[derive(Debug, Default)]
pub struct Expiry(Mutex<Option<Watched>>);

#[derive(Debug)]
struct Watched {
    certificate: Certificate,
    /// [`Notice::days`] of the last log line.
    logged_days: Option<i64>,
}

/// The contents of a log line about a certificate.
#[derive(Debug, PartialEq, Eq)]
struct Notice {
    subject: String,
    /// Whole days that are left; negative once it has expired.
    days: i64,
}

impl Expiry {
    /// Sets the certificate that is in use from now on.
    pub fn set(&self, certificate: Option<Certificate>) {
        let watched = certificate.map(|certificate| Watched { certificate, logged_days: None });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = watched;
    }

    /// The expiry in Unix seconds; `None` without a certificate.
    pub fn until(&self) -> Option<i64> {
        let watched = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watched.as_ref().map(|it| it.certificate.until)
    }

    /// The certificate's subject; `None` without a certificate.
    pub(super) fn subject(&self) -> Option<String> {
        let watched = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        watched.as_ref().map(|it| it.certificate.subject.clone())
    }

    /// Logs a new certificate once, and one that expires soon or has expired once a day.
    pub fn log(&self, listener: &str) {
        let Some(Notice { subject, days }) = self.notice(unix_seconds()) else { return };
        match days {
            ..0 => logging::error!(
                listener,
                subject,
                "the certificate has expired, so new connections fail; renew it"
            ),
            0..WARNING_DAYS => {
                logging::warn!(listener, subject, days, "the certificate expires soon; renew it");
            }
            _ => logging::info!(listener, subject, days, "certificate in use"),
        }
    }

    fn notice(&self, now_s: i64) -> Option<Notice> {
        let mut watched = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Watched { certificate, logged_days } = watched.as_mut()?;
        let days = certificate.until.saturating_sub(now_s).div_euclid(DAY_S);
        let logged = logged_days.replace(days);
        let is_due = logged.is_none_or(|logged| logged != days && days < WARNING_DAYS);
        is_due.then(|| Notice { subject: certificate.subject.clone(), days })
    }
}

/// The system's wall clock time, which is also what peers check certificates against.
pub(super) fn unix_seconds() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

const DAY_S: i64 = 24 * 3600;
/// How many days before expiry the warnings start: enough for a renewal that needs approval and is delayed by
/// a holiday.
const WARNING_DAYS: i64 = 14;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unchanged_certificate_is_reported_daily_from_two_weeks_before_its_end() {
        let ending = |until| Some(Certificate { subject: "CN=a".to_owned(), from: 0, until });
        let expiry = Expiry::default();
        expiry.set(ending(20 * DAY_S + 1));
        let hours = (0..22 * 24).filter_map(|hour| expiry.notice(hour * 3600));
        let days: Vec<_> = hours.map(|notice| notice.days).collect();
        let expected: Vec<_> = [20].into_iter().chain((-2..14).rev()).collect();
        assert_eq!(days, expected);

        expiry.set(ending(400 * DAY_S));
        assert_eq!(expiry.notice(22 * DAY_S).map(|notice| notice.days), Some(378));
        assert_eq!((expiry.notice(23 * DAY_S), expiry.until()), (None, Some(400 * DAY_S)));
    }
}
