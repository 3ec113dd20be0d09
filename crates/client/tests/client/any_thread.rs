//! The futures of the package run on any thread. It is enough that this compiles.

use std::time::Duration;

use bellwether_client::{Asked, Assurance, Client, Draft, Inbox, Instance, MeshWatch, Subscription, TypedDraft};

#[expect(dead_code, reason = "it only has to compile")]
fn calls_run_on_any_thread(
    client: &Client,
    subscription: &mut Subscription,
    (inbox, asked): (&mut Inbox, &Asked),
    watch: &mut MeshWatch,
    draft: &Draft,
    typed: &TypedDraft,
    assurance: &Assurance,
) {
    fn runs_anywhere(_: impl Send) {}

    let (events, within) = (Instance::Events, Duration::ZERO);
    runs_anywhere(Client::connect("http://127.0.0.1:7480"));
    runs_anywhere(client.publish(events, draft));
    runs_anywhere(client.publish_assured(events, draft, assurance));
    runs_anywhere(client.publish_typed(typed, assurance));
    runs_anywhere(client.publish_batch(&[], assurance));
    runs_anywhere(client.subscribe([]).open());
    runs_anywhere(subscription.next());
    runs_anywhere(subscription.next_item());
    runs_anywhere(client.request(events, draft, within));
    runs_anywhere(client.inbox());
    runs_anywhere(inbox.ask(events, draft));
    runs_anywhere(inbox.answer(asked, within));
    runs_anywhere(client.members());
    runs_anywhere(client.instances());
    runs_anywhere(client.subscribers(None, None));
    runs_anywhere(client.watch_mesh());
    runs_anywhere(watch.next_json());
    runs_anywhere(client.get::<String>("/"));
    runs_anywhere(client.post::<String>("/", ""));
    runs_anywhere(client.put::<String>("/", ""));
    runs_anywhere(client.delete::<String>("/"));
    runs_anywhere(client.unreachable());
}
