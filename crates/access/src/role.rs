//! Roles: the grants that people need. A token holds the grant, not the role, so nodes of all releases can read it.

use crate::permission::Permission;
use crate::rules::Grant;
use crate::user::TOKENS;

/// The topic of `alerts` whose publishers may add and end silences. Nothing is published there, and no wildcard allows it.
pub(crate) const SILENCES: &str = "$silences";

/// What a person may do. Each role includes the roles before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// Reads health, lifecycle, alerts, logs and metrics.
    Viewer,
    /// Also acknowledges and silences alerts.
    Operator,
    /// May do everything but publish on `security` and `audit`.
    Admin,
}

impl Role {
    /// The permissions of the role.
    pub fn grant(self) -> Grant {
        match self {
            Self::Viewer => Grant {
                allow_subscribe: permissions(&["health:*", "lifecycle:*", "alerts:*", "logging:*", "metrics:*"]),
                look: true,
                ..Grant::default()
            },
            Self::Operator => Grant {
                allow_publish: permissions(&["alerts:acknowledgements", &format!("alerts:{SILENCES}")]),
                ..Self::Viewer.grant()
            },
            Self::Admin => Grant {
                allow_publish: permissions(&["*", &format!("events:{TOKENS}")]),
                allow_subscribe: permissions(&["*", "security:*", "audit:*"]),
                administer: true,
                administer_endpoints: true,
                ..Self::Viewer.grant()
            },
        }
    }
}

fn permissions(texts: &[&str]) -> Vec<Permission> {
    texts
        .iter()
        .map(|text| text.parse().expect("roles have valid permissions"))
        .collect()
}
