//! Shares the definitions of groups with the other nodes: each change at once, and everything with nodes whose digest
//! differs. While there are no groups, nothing is published.

use bellwether_mesh::records::agreement::{Part, Parts, SharedRecords, Statement};
use bellwether_message::Source;

use super::groups::Groups;

/// Name of the list of definitions.
const GROUPS: &str = "groups";

impl SharedRecords for Groups {
    const TOPIC: &'static str = "$bw:groups";
    const EVENT: &'static str = "groups_known";
    const GREETS: bool = true;
    const WAITS: bool = true;

    fn digest(&self) -> (u64, bool) {
        let known = self.definitions();
        (known.digest(), known.all().next().is_none())
    }

    fn add_all(&self, parts: &mut Parts) -> u64 {
        let known = self.definitions();
        parts.add(GROUPS, known.all());
        known.digest()
    }

    fn on_part(&self, part: &mut Part, _from: &Source) -> u64 {
        let own = self.learn(part.take(GROUPS));
        let is_everything = part.statement == Some(Statement::Everything);
        if is_everything || (part.statement.is_some() && part.digest == own) {
            self.on_agreement();
        }
        own
    }

    async fn changed(&self, mut parts: Parts) -> Vec<Part> {
        let changed = self.changed_here().await;
        parts.add(GROUPS, changed);
        parts.finish(None, self.definitions().digest())
    }
}
