//! Looks up the names of the seeds, and gossips with seeds to which there is no link.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bellwether_protocol::feature::Feature;
use bellwether_protocol::link_problem::LinkProblem;
use bellwether_protocol::seed::{Contact, Seed, SeedStatus};
use tokio::task::JoinSet;

use crate::gossip::Gossip;
use crate::linking::addresses::{is_linked_from, is_linked_to, is_own_address};
use crate::shared::{Mesh, Shared};
use crate::zones::is_elsewhere;

/// Interval at which the seeds are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time in which running members find a seed that has started. Their dials leave pauses of up to three seconds, and those
/// from other zones of up to four.
const FOUND_WITHIN: Duration = Duration::from_secs(5);

/// Gossips with the seeds until this node is linked to them, and again whenever it is not. Completes the first join of
/// a node that has no other to wait for.
pub(crate) async fn run(shared: Arc<Shared>, gossip: Arc<Gossip>, names: Vec<String>) {
    let mut seeds: Vec<Seed> = names.iter().map(|name| Seed::new(name)).collect();
    // One look-up per seed at a time. They may take long, and must not delay each other.
    let mut lookups = JoinSet::new();
    let mut interval = shared.wakeups.interval(CHECK_INTERVAL);
    loop {
        tokio::select! {
            _ = interval.tick() => {
                let now = shared.started.elapsed();
                for (index, seed) in seeds.iter_mut().enumerate() {
                    if seed.begin_lookup(now) {
                        let lookup = look_up(seed.name().to_owned());
                        lookups.spawn(async move { (index, lookup.await) });
                    }
                }
            }
            Some(ended) = lookups.join_next() => {
                let Ok((index, result)) = ended else { continue };
                if let Some(seed) = seeds.get_mut(index) {
                    let is_own = |address| is_own_address(&shared, address);
                    seed.on_lookup(result, is_own, shared.started.elapsed(), rand::random());
                }
            }
        }
        check(&shared, &gossip, &mut seeds);
    }
}

pub(crate) async fn look_up(name: String) -> Result<Vec<SocketAddr>, String> {
    let found = tokio::net::lookup_host(name).await;
    found.map(Iterator::collect).map_err(|err| err.to_string())
}

/// Gossips with addresses without a link, and reports why they have none.
fn check(shared: &Arc<Shared>, gossip: &Gossip, seeds: &mut [Seed]) {
    let now = shared.started.elapsed();
    let is_alone = shared.members.is_alone();
    let is_own = |address| is_own_address(shared, address);
    let contact = |address| {
        if is_own(address) {
            Contact::Own
        } else if is_elsewhere(shared, address) {
            Contact::Linked
        } else if is_linked_to(shared, address) {
            match is_linked_from(shared, address) {
                true => Contact::Linked,
                false => Contact::OneWay,
            }
        } else {
            shared.links.failure(address).map_or(Contact::Pending, Contact::Failed)
        }
    };
    let mut status = Vec::new();
    let mut due_in_log = Vec::new();
    for seed in &mut *seeds {
        let mut problem = seed.problem(contact, shared.advertised.address(), &shared.cluster, now);
        if shared.zone.is_some() {
            problem = problem.map(LinkProblem::between_zones);
        }
        if let Some(problem) = &problem
            && is_alone
            && seed.is_due_in_log(problem, now)
        {
            due_in_log.push((seed.name().to_owned(), problem.text.clone()));
        }
        status.push(SeedStatus::new(seed, problem));
    }
    shared.members.set_seeds(status);
    // Only now, so that whoever reads the line finds the reason in readiness, too.
    for (seed, reason) in due_in_log {
        tracing::warn!(seed, %reason, "cannot join through a seed; will keep trying");
    }
    // After the table has been replaced: gossip with an address that only ended epochs had is dropped unless it is a
    // seed's.
    let addresses = seeds.iter().flat_map(Seed::addresses);
    for address in addresses.filter(|address| matches!(contact(**address), Contact::Pending | Contact::Failed(_))) {
        gossip.gossip_with(*address);
    }
    // Every seed is asked, because each keeps the time.
    let others = seeds
        .iter_mut()
        .filter_map(|seed| (!seed.is_this_node(is_own, now)).then_some(()));
    let has_no_seed = others.count() == 0;
    shared.members.set_has_no_seed(has_no_seed);
    // A node that has been found gets the time for an ordinary join.
    let is_found = !is_alone || shared.members.all().len() > 1;
    let waits = may_replace_seed(shared) && now < if is_found { 2 * FOUND_WITHIN } else { FOUND_WITHIN };
    if has_no_seed && !shared.members.expects_any() && !waits {
        // This node has no seed but itself, so there is no other node to wait for.
        shared.members.mark_joined();
    }
}

impl Mesh {
    /// Whether the first join only waits for members to dial this node: it is its own seed and remembers nobody, so it may
    /// replace the seed of a running mesh. That wait ends by itself within seconds.
    pub fn waits_to_be_found(&self) -> bool {
        !self.has_joined() && may_replace_seed(&self.shared)
    }
}

/// Whether this node is its only seed, and its disk may be new.
fn may_replace_seed(shared: &Shared) -> bool {
    shared.members.is_own_only_seed() && shared.features.has(Feature::FirstJoin) && !shared.lives.had_stopped_cleanly
}
