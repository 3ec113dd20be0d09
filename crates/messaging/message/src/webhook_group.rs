//! The names of the work groups that deliver webhooks: `webhook-NAME-INSTANCE`.

use crate::Instance;

const PREFIX: &str = "webhook-";

/// The name of the group whose jobs are the messages of an instance for a webhook.
pub fn group_of(webhook: &str, instance: Instance) -> String {
    format!("{PREFIX}{webhook}-{instance}")
}

/// The webhook to which a work group belongs; `None` for other groups.
pub fn webhook_of(group: &str) -> Option<&str> {
    // No instance has a `-` in its name.
    let (name, instance) = group.strip_prefix(PREFIX)?.rsplit_once('-')?;
    instance.parse::<Instance>().ok().map(|_| name)
}
