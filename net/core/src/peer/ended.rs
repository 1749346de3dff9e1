//! Decides whether a process has ended, by connecting to its port.
//!
//! A port fails in many ways while its process dies: it may still accept, reset, or close during a handshake. None
//! of these proves anything, so they only lead to another attempt. Two refusals in a row are the proof.

use std::time::Duration;

use engine::rt::Rt;

use super::PeerError;

/// What one attempt to connect has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    Refused,
    /// The process may be dying.
    Unclear,
    /// Further attempts are pointless, for example because the process has responded.
    Final,
}

impl From<&PeerError> for Attempt {
    fn from(error: &PeerError) -> Self {
        match error {
            PeerError::Unreachable { refused: true, .. } => Self::Refused,
            PeerError::Unreachable { in_handshake: true, .. } | PeerError::Closed { .. } => {
                Self::Unclear
            }
            _ => Self::Final,
        }
    }
}

/// Whether the port refuses two attempts in a row while `is_sought` holds.
pub async fn has_ended(
    rt: &Rt,
    is_sought: impl Fn() -> bool,
    attempt: impl AsyncFn() -> Attempt,
) -> bool {
    let mut was_refused = false;
    while is_sought() {
        match attempt().await {
            Attempt::Refused if was_refused => return true,
            Attempt::Final => return false,
            outcome => was_refused = outcome == Attempt::Refused,
        }
        rt.sleep(BETWEEN).await;
    }
    false
}

const BETWEEN: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::Attempt::{Final, Refused, Unclear};
    use super::*;

    #[test]
    fn only_two_refusals_in_a_row_prove_the_end_whatever_came_before() {
        let cases: [(&[Attempt], bool); 5] = [
            (&[Refused, Refused], true),
            (&[Unclear, Unclear, Refused, Refused], true),
            (&[Refused, Unclear, Refused, Refused], true),
            (&[Refused, Unclear, Refused, Unclear], false),
            (&[Refused, Final, Refused, Refused], false),
        ];
        for (attempts, expected) in cases {
            let ended = engine::rt::sim::run(1, move |rt| async move {
                let made = Cell::new(0);
                let attempt = async || attempts[made.replace(made.get() + 1)];
                has_ended(&rt, || made.get() < attempts.len(), attempt).await
            });
            assert_eq!(ended, expected, "{attempts:?}");
        }
    }
}
