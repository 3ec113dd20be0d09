//! The alert about the certificate that an HTTPS check is shown.

use std::ops::RangeInclusive;
use std::time::Duration;

use bellwether::Node;
use bellwether::alerts::COMMON_CAUSE;
use bellwether::config::CheckOptions;
use bellwether_message::{Digest, Severity, Timestamp};
use bellwether_problems::limits::{EXPIRES_SOON, EXPIRES_VERY_SOON};
use bellwether_problems::{Kind, Problem};
use serde_json::json;

use crate::commands::operating::doctor::validity;

pub(super) const KIND: Kind = Kind::SiteCertificateExpiring;
/// A certificate warns in the last seventh of its lifetime, and pages in the last thirtieth. Programs renew it when a third
/// is left, or earlier.
const WARNING_PART: u32 = 7;
const PAGING_PART: u32 = 30;
/// A certificate that has returned after its renewal counts until it was not shown for this long. Otherwise one forgotten
/// server behind a balancer would page again and again.
const RETURNED_COUNTS_FOR: Duration = Duration::from_mins(15);

/// The certificate of a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Certificate {
    site: String,
    valid: RangeInclusive<Timestamp>,
    /// Equal at all hosts that are shown this certificate, whatever they call the site.
    fingerprint: u64,
}

impl Certificate {
    /// The server's own certificate, or that of its issuer if that ends first. Servers also send certificates that no client
    /// needs, such as an old cross-signed root.
    pub(super) fn of(site: String, chain: &[Vec<u8>], now: Timestamp) -> Option<Self> {
        let own = validity(chain.first()?)?;
        let issuer = chain.get(1).and_then(|der| validity(der));
        let issuer = issuer.filter(|issuer| (now..*own.end()).contains(issuer.end()));
        let mut digest = Digest::default();
        for byte in chain.get(usize::from(issuer.is_some()))? {
            digest.number((*byte).into());
        }
        Some(Self {
            site,
            valid: issuer.unwrap_or(own),
            fingerprint: digest.value(),
        })
    }

    fn severity(&self, now: Timestamp) -> Option<Severity> {
        let (lifetime, left) = (self.valid.end().since(*self.valid.start()), self.valid.end().since(now));
        if left <= (lifetime / PAGING_PART).min(EXPIRES_VERY_SOON) {
            return Some(Severity::Error);
        }
        (left <= (lifetime / WARNING_PART).min(EXPIRES_SOON)).then_some(Severity::Warning)
    }
}

/// The certificates that the runs of one check have seen. The last of them counts while the site does not answer.
#[derive(Debug, Default)]
pub(super) struct CertificateHistory {
    present: Option<Certificate>,
    /// The certificate that was last replaced by one that ends later, and until when it counts because it has returned.
    renewed: Option<(Certificate, Duration)>,
}

impl CertificateHistory {
    /// Notes what the site has shown; `None` if it has answered without TLS.
    pub(super) fn on_answer(&mut self, shown: Option<Certificate>, uptime: Duration) {
        if let Some((old, counts_until)) = &mut self.renewed
            && shown.as_ref() == Some(&*old)
        {
            *counts_until = uptime + RETURNED_COUNTS_FOR;
        }
        if let (Some(present), Some(shown)) = (&self.present, &shown)
            && shown.valid.end() > present.valid.end()
        {
            if self
                .renewed
                .as_ref()
                .is_some_and(|(_, counts_until)| uptime < *counts_until)
            {
                return;
            }
            self.renewed = Some((present.clone(), Duration::ZERO));
        }
        self.present = shown;
    }

    /// Raises or ends the alert. Call it only once the site has answered.
    pub(super) fn report(&self, node: &Node, check: &str, options: &CheckOptions) {
        let (keeper, subject, now) = (node.internals().keeper(), subject(node, check), Timestamp::now());
        let problem = |words: String| Problem::new(KIND, &subject, words).context(json!({"service": check}));
        let due = self
            .present
            .as_ref()
            .and_then(|present| Some((present, present.severity(now)?)));
        let Some((
            Certificate {
                site,
                valid,
                fingerprint,
            },
            severity,
        )) = due
        else {
            return keeper.end(problem(format!(
                "the certificate of {check} on {} is replaced",
                node.id()
            )));
        };
        let (at, has_expired) = (json!(valid.end()), *valid.end() < now);
        let severity = match (options.tls_skip_verify, severity) {
            // Such a check is often for a device whose certificate nobody renews.
            (true, _) if has_expired => return keeper.release(KIND, &subject),
            (false, Severity::Error) => options.severity().unwrap_or(severity),
            _ => Severity::Warning,
        };
        let verb = if has_expired { "has expired" } else { "expires" };
        let words = format!(
            "the certificate of {check} ({site}) on {} {verb} at {}",
            node.id(),
            valid.end()
        );
        let context = json!({"expires_at": at, COMMON_CAUSE: format!("certificate {fingerprint:016x}")});
        keeper.hold_anew_if_differs("expires_at", problem(words).severity(severity).context(context));
    }
}

pub(super) fn subject(node: &Node, check: &str) -> String {
    format!("{}:{check}", node.id())
}

#[cfg(test)]
mod tests {
    use bellwether_message::Severity::{Error, Warning};

    use super::*;

    fn hour(hour: u64) -> Timestamp {
        Timestamp::from_millis(0).after(Duration::from_hours(hour))
    }

    fn until(end: u64) -> Certificate {
        Certificate {
            site: String::new(),
            valid: hour(0)..=hour(end),
            fingerprint: end,
        }
    }

    #[test]
    fn a_certificate_warns_and_pages_by_shares_of_its_lifetime() {
        const DAY: u64 = 24;
        for (lifetime, left, severity) in [
            (90 * DAY, 29 * DAY, None),
            (90 * DAY, 12 * DAY, Some(Warning)),
            (90 * DAY, 3 * DAY, Some(Error)),
            (3650 * DAY, 15 * DAY, None),
            (3650 * DAY, 4 * DAY, Some(Warning)),
            (6 * DAY, DAY, None),
            (6 * DAY, 12, Some(Warning)),
            (6 * DAY, 4, Some(Error)),
            (12, 3, None),
        ] {
            assert_eq!(
                until(lifetime).severity(hour(lifetime - left)),
                severity,
                "{left} of {lifetime}"
            );
        }
    }

    #[test]
    fn an_old_certificate_counts_while_some_server_still_shows_it() {
        let mut history = CertificateHistory::default();
        for (minute, shown, counted) in [
            (0, 1, 1),
            (1, 9, 9),
            (2, 1, 1),
            (3, 9, 1),
            (10, 1, 1),
            (24, 9, 1),
            (25, 9, 9),
        ] {
            history.on_answer(Some(until(shown)), Duration::from_mins(minute));
            assert_eq!(history.present, Some(until(counted)), "minute {minute}");
        }
    }
}
