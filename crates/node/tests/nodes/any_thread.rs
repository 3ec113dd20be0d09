//! The futures of the package run on any thread. It is enough that this compiles.

use std::time::Duration;

use bellwether::emitters::EmitterPool;
use bellwether::subscription_health::circuit_breaker::BreakerHandle;
use bellwether::{Config, Confirm, Draft, Instance, Node, NodeBuilder, ReplayFrom, Subscription};

#[expect(dead_code, reason = "it only has to compile")]
fn calls_run_on_any_thread(
    node: &Node,
    config: Config,
    builder: NodeBuilder,
    subscription: &mut Subscription,
    draft: &Draft,
    pool: EmitterPool,
    breaker: &BreakerHandle,
) {
    fn runs_anywhere(_: impl Send) {}

    let (events, within) = (Instance::Events, Duration::ZERO);
    runs_anywhere(Node::start(config));
    runs_anywhere(builder.start());
    runs_anywhere(node.joined());
    runs_anywhere(node.subscribe(events, []));
    runs_anywhere(node.subscribe_from(events, [], ReplayFrom::Live));
    runs_anywhere(node.internals().became_live(subscription));
    runs_anywhere(subscription.next());
    runs_anywhere(node.room(events, "t", within));
    runs_anywhere(node.publish_waiting(events, draft, within));
    runs_anywhere(node.publish_confirmed(events, draft, Confirm::All, within));
    runs_anywhere(node.subscription_health().watch("store", "name").changed());
    runs_anywhere(breaker.call(|| async { Ok::<_, String>(()) }));
    runs_anywhere(pool.ended());
    runs_anywhere(pool.stop("done"));
    runs_anywhere(node.failed());
    runs_anywhere(node.leave());
    runs_anywhere(node.shutdown());
}
