//! The access policy of a node that runs as a program.

use bellwether::Config;
use bellwether_access::{AccountPolicy, Policy};
use bellwether_delivery::kernel_names_owners;

/// What decides the policy beside the configuration. It does not change while the node runs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Surroundings {
    /// A node for tests serves whoever its parent tells the address.
    is_throwaway: bool,
    knows_owners: bool,
}

impl Surroundings {
    pub(super) fn find(is_throwaway: bool) -> Self {
        Self {
            is_throwaway,
            knows_owners: !is_throwaway && kernel_names_owners(),
        }
    }

    pub(super) fn policy(self, config: &Config) -> Policy {
        match self.accounts(config) {
            Some(accounts) => config.policy().with_accounts(accounts),
            None => config.policy(),
        }
    }

    pub(super) fn has_changed(self, older: &Config, newer: &Config) -> bool {
        older.access != newer.access || older.limits != newer.limits || self.accounts(older) != self.accounts(newer)
    }

    /// With `insecure_doors`, clients come from other hosts, ingresses and sidecars, where accounts mean nothing.
    fn accounts(self, config: &Config) -> Option<AccountPolicy> {
        let is_exempt = self.is_throwaway || config.insecure_doors || config.access.is_some();
        (!is_exempt).then(|| AccountPolicy {
            trusted: config.trusted_accounts.clone(),
            trusts_proxies: !config.integration.alerting.forwarded_requests,
            is_blind: !self.knows_owners,
        })
    }
}
