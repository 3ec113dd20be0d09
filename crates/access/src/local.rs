//! The rights of the accounts of a host, at a node that has no principals.

use std::sync::{Arc, LazyLock};

use bellwether_catalogue::Message;
use bellwether_catalogue::families::logging::LogFilter;
use bellwether_message::{Instance, Pattern};

use crate::permission::Permission;
use crate::rules::{AccessRequest, Grant, Rules};
use crate::user::TOKENS;

/// Members of these groups can become root, or read the cluster secret, so nothing could be withheld from them.
const ADMINISTRATORS: [&str; 3] = ["sudo", "wheel", "bellwether"];
/// Members of these groups can read the journal of their host. Log agents are among them, and must not stop a fleet.
const LOG_READERS: [&str; 2] = ["adm", "systemd-journal"];
/// The hashes that `store verify` compares files with.
const HASHES: &str = "$bw:heads:*";
/// In the list of trusted accounts: all of them.
const EVERY_ACCOUNT: &str = "*";
/// Begins the name of an account in refusals. No principal has a colon in its name.
pub(crate) const ACCOUNT_PREFIX: &str = "account:";
/// Follows [`ACCOUNT_PREFIX`] if the owner of a connection is not known.
pub(crate) const UNKNOWN: &str = "?";

/// The account that owns a connection from this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalAccount {
    uid: Option<u32>,
    name: Option<String>,
    standing: Standing,
}

/// What an account may do because of its groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    Ordinary,
    LogReader,
    Administrator,
}

impl LocalAccount {
    /// Root, or the account of the node.
    pub fn administrator(uid: u32) -> Self {
        Self {
            uid: Some(uid),
            name: None,
            standing: Standing::Administrator,
        }
    }

    /// Any other account, with the names of its groups. It has no name if the host does not list it.
    pub fn new(uid: u32, name: Option<String>, groups: &[String]) -> Self {
        let is_in = |wanted: &[&str]| groups.iter().any(|group| wanted.contains(&group.as_str()));
        let standing = if is_in(&ADMINISTRATORS) {
            Standing::Administrator
        } else if is_in(&LOG_READERS) {
            Standing::LogReader
        } else {
            Standing::Ordinary
        };
        Self {
            uid: Some(uid),
            name,
            standing,
        }
    }

    /// How refusals name it, such as `account:www-data`.
    pub(crate) fn principal(&self) -> String {
        match (&self.name, self.uid) {
            (Some(name), _) => format!("{ACCOUNT_PREFIX}{name}"),
            (None, Some(uid)) => format!("{ACCOUNT_PREFIX}{uid}"),
            (None, None) => format!("{ACCOUNT_PREFIX}{UNKNOWN}"),
        }
    }

    fn is_named_by(&self, entry: &str) -> bool {
        let is_uid = entry.parse().is_ok_and(|uid: u32| self.uid == Some(uid));
        entry == EVERY_ACCOUNT || is_uid || self.name.as_deref() == Some(entry)
    }
}

/// A client on TCP, as far as its listener knows it without a token.
#[derive(Debug, Clone, Default)]
pub struct LocalClient {
    /// `None` if the connection was closed already, or comes from outside the node's namespaces.
    pub account: Option<Arc<LocalAccount>>,
    /// Whether the account is that of a proxy.
    pub is_forwarded: bool,
}

impl LocalClient {
    pub(crate) fn account(&self) -> &LocalAccount {
        static UNKNOWN_OWNER: LocalAccount = LocalAccount {
            uid: None,
            name: None,
            standing: Standing::Ordinary,
        };
        self.account.as_deref().unwrap_or(&UNKNOWN_OWNER)
    }
}

/// Gives clients rights by their accounts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccountPolicy {
    /// Further accounts that may do everything: names, uids, or `*`.
    pub trusted: Vec<String>,
    /// Whether a forwarded request has the rights of the proxy's account. If not, it needs a token.
    pub trusts_proxies: bool,
    /// Whether the system does not tell who owns a connection. Every account is trusted then.
    pub is_blind: bool,
}

impl AccountPolicy {
    pub(crate) fn trusts(&self, account: &LocalAccount) -> bool {
        let is_listed = || self.trusted.iter().any(|entry| account.is_named_by(entry));
        self.is_blind || account.standing == Standing::Administrator || is_listed()
    }
}

/// The rules of accounts that are not trusted.
#[derive(Debug)]
pub(crate) struct AccountRules {
    ordinary: Arc<Rules>,
    log_reader: Arc<Rules>,
}

static WITHOUT_TOKEN: LazyLock<AccountRules> = LazyLock::new(|| AccountRules::with(&Grant::default()));

impl AccountRules {
    pub(crate) fn without_token() -> &'static Self {
        &WITHOUT_TOKEN
    }

    /// Adds what a token grants. Its denials limit only that, since the account could leave the token out.
    pub(crate) fn with(of_token: &Grant) -> Self {
        let token_rules = Rules::new(of_token);
        let mut grant = Grant {
            deny_publish: Vec::new(),
            deny_subscribe: Vec::new(),
            look: true,
            ..of_token.clone()
        };
        token_rules.add_denials(Instance::Logging, &mut grant);
        grant.deny_publish.clear();
        for instance in Instance::ALL {
            grant.allow_publish.push(permission(instance, "*"));
            if instance != Instance::Logging {
                grant.allow_subscribe.push(permission(instance, "*"));
            }
        }
        grant.allow_publish.push(permission(Instance::Events, TOKENS));
        grant.allow_subscribe.push(permission(Instance::Security, HASHES));
        // A filter mutes the logs of all hosts.
        let filters = LogFilter::TYPE.topic;
        let filtering = AccessRequest::Publish(Instance::Logging, filters);
        if !of_token.administer && token_rules.evaluate(filtering).is_none() {
            grant.deny_publish.push(permission(Instance::Logging, filters));
        }
        let ordinary = Arc::new(Rules::new(&grant).of_account());
        grant.deny_subscribe.clear();
        grant.allow_subscribe.push(permission(Instance::Logging, "*"));
        let log_reader = Arc::new(Rules::new(&grant).of_account());
        Self { ordinary, log_reader }
    }

    pub(crate) fn of(&self, account: &LocalAccount) -> Arc<Rules> {
        Arc::clone(match account.standing {
            Standing::Ordinary => &self.ordinary,
            Standing::LogReader | Standing::Administrator => &self.log_reader,
        })
    }
}

fn permission(instance: Instance, pattern: &str) -> Permission {
    Permission::new(instance, Pattern::new(pattern).expect("built-in patterns are valid"))
}

#[cfg(test)]
mod tests;
