//! The settings that a reload changes while the listeners are open: access control, host names and the certificate.

use std::sync::Arc;

use bellwether::Config;
use bellwether_access::Access;
use bellwether_http::CertifiedKey;
use rustls::ServerConfig;
use tokio::sync::watch;

use super::files::{Files, ListenerTls, revocation_list};
use super::policy::Surroundings;
use super::revoked_file::RevokedFile;

/// Name under which a reload reports a new certificate or key, in the same files or in others.
pub(super) const CERTIFICATE: &str = "tls_certificate";
/// Name under which a reload reports a changed list of revoked tokens.
const REVOKED: &str = "access.revoked_tokens";

/// The ends at which the listeners receive their new settings.
pub(super) struct LiveSettings {
    pub(super) access: Access,
    pub(super) surroundings: Surroundings,
    /// The certificate in force.
    pub(super) certified: Option<CertifiedKey>,
    /// For HTTP and for NATS.
    pub(super) tls: Option<[watch::Sender<Arc<ServerConfig>>; 2]>,
    /// `team_certificate` as it is in force.
    pub(super) team_tls: Option<(CertifiedKey, watch::Sender<Arc<ServerConfig>>)>,
    pub(super) hosts: watch::Sender<Arc<[String]>>,
    pub(super) origins: watch::Sender<Arc<[String]>>,
    pub(super) revoked: watch::Sender<Option<RevokedFile>>,
}

impl LiveSettings {
    /// Applies the settings of a newer configuration that need no restart, and the contents of its files. Returns which
    /// of these files have changed.
    pub(super) fn apply(&mut self, older: &Config, newer: &Config, files: Files) -> Vec<&'static str> {
        let mut changed = Vec::new();
        if self.surroundings.has_changed(older, newer) {
            self.access.set_policy(self.surroundings.policy(newer));
        }
        if older.http_hosts != newer.http_hosts {
            self.hosts.send_replace(newer.http_hosts.as_slice().into());
        }
        if older.http_origins != newer.http_origins {
            self.origins.send_replace(newer.http_origins.as_slice().into());
        }
        if files.tls.is_some_and(|tls| self.set_certificate(tls)) {
            changed.push(CERTIFICATE);
        }
        let (file, revoked) = files.revoked.unzip();
        // If the list is missing for a moment, such as while it is replaced, its tokens must not become valid again.
        let is_gone = matches!(revoked, Some(None)) && revocation_list(older) == revocation_list(newer);
        if !is_gone && self.access.set_revoked(revoked.flatten().unwrap_or_default()) {
            changed.push(REVOKED);
        }
        self.revoked.send_replace(file);
        changed
    }

    /// Uses a certificate for new connections of the team listener. Returns whether it differs from the previous one.
    pub(super) fn set_team_certificate(&mut self, tls: ListenerTls) -> bool {
        let Some((certified, sender)) = self
            .team_tls
            .as_mut()
            .filter(|(certified, _)| *certified != tls.certified)
        else {
            return false;
        };
        sender.send_replace(tls.http);
        *certified = tls.certified;
        true
    }

    /// Uses a certificate for new connections. Returns whether it differs from the previous one.
    pub(super) fn set_certificate(&mut self, tls: ListenerTls) -> bool {
        let Some([http, nats]) = &self.tls else { return false };
        if self.certified.as_ref() == Some(&tls.certified) {
            return false;
        }
        http.send_replace(tls.http);
        nats.send_replace(tls.nats);
        self.certified = Some(tls.certified);
        true
    }
}
