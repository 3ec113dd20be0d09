use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bellwether_message::{Epoch, Instance, Topic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::own_clients::{MAX_CHANGES, MAX_LEAVERS, MAX_NODE_BYTES, MAX_ROOM_BYTES};
use super::*;

fn room(topic: &str) -> Room {
    Room::new(Instance::Events, &Topic::new(topic).unwrap())
}

fn source(node: &str) -> Source {
    let (node, epoch) = (NodeId::new(node).unwrap(), Epoch(1));
    Source { node, epoch }
}

fn data(json: &str) -> Data {
    Data::parse(json).unwrap()
}

fn largest_data() -> Data {
    data(&format!(r#"{{"a":"{}"}}"#, "x".repeat(MAX_DATA_BYTES - 8)))
}

fn json_of(update: &Update) -> Value {
    serde_json::from_str(update.by_person().get()).unwrap()
}

fn alone() -> Presence {
    Presence::new(source("a"), None, Supervisor::default())
}

/// The next update, if there is one within two seconds.
async fn next(watcher: &mut Watcher) -> Option<Value> {
    let update = timeout(Duration::from_secs(2), watcher.next()).await;
    update.ok().map(|update| json_of(&update))
}

#[tokio::test(start_paused = true)]
async fn two_tabs_are_one_person_who_leaves_with_the_last() {
    let (presence, room) = (alone(), room("r"));
    let mut watcher = presence.watch(&room, None).unwrap();
    assert_eq!(next(&mut watcher).await.unwrap()["present"], json!([]));
    let enter = |json| presence.enter(room.clone(), "ann", data(json)).unwrap();
    let change = |joined, changed, left| {
        Some(json!({"topic": "events/r", "joined": joined, "changed": changed, "left": left, "missing": []}))
    };
    let (none, ann) = (|| json!([]), |data| json!([{"name": "ann", "data": data}]));
    let first = enter(r#"{"tab":1}"#);
    assert_eq!(
        next(&mut watcher).await,
        change(ann(json!([{"tab": 1}])), none(), none())
    );
    let second = enter("{}");
    assert_eq!(
        next(&mut watcher).await,
        change(none(), ann(json!([{"tab": 1}, {}])), none())
    );
    drop(first);
    assert_eq!(next(&mut watcher).await, change(none(), ann(json!([{}])), none()));
    drop(second);
    assert_eq!(next(&mut watcher).await, change(none(), none(), json!(["ann"])));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_connects_again_does_not_leave() {
    let (presence, room) = (alone(), room("r"));
    let enter = |json| presence.enter(room.clone(), "ann", data(json)).unwrap();
    let (entered, mut watcher) = (enter("{}"), presence.watch(&room, None).unwrap());
    next(&mut watcher).await.unwrap();
    drop(entered);
    sleep(Duration::from_secs(1)).await;
    enter("{}").leave_for_renewal();
    sleep(Duration::from_secs(4)).await;
    let entered = enter("{}");
    assert_eq!(next(&mut watcher).await, None);

    drop(entered);
    let entered = enter(r#"{"other":1}"#);
    let changed = json!([{"name": "ann", "data": [{"other": 1}]}]);
    assert_eq!(next(&mut watcher).await.unwrap()["changed"], changed);
    entered.leave_for_renewal();
    sleep(STAYS_FOR_RENEWAL).await;
    assert_eq!(next(&mut watcher).await.unwrap()["left"], json!(["ann"]));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_watcher_gets_the_whole_list_instead_of_old_changes() {
    let (presence, room) = (alone(), room("r"));
    let mut watcher = presence.watch(&room, None).unwrap();
    watcher.next().await;
    let mut entered = Vec::new();
    for name in 0..20 {
        entered.push(presence.enter(room.clone(), &name.to_string(), Data::default()));
        sleep(view::KEEP_FOR / 4).await;
    }
    let list = next(&mut watcher).await.unwrap();
    assert_eq!(list["present"].as_array().map(Vec::len), Some(20));
    assert_eq!(next(&mut watcher).await, None);
}

#[tokio::test(start_paused = true)]
async fn no_task_runs_before_presence_is_used_or_afterwards() {
    let (presence, tasks) = (alone(), || Handle::current().metrics().num_alive_tasks());
    for _ in 0..2 {
        assert_eq!(tasks(), 0);
        let entered = presence.enter(room("r"), "ann", Data::default());
        let mut watcher = presence.watch(&room("r"), None).unwrap();
        assert_eq!(next(&mut watcher).await.unwrap()["present"][0]["name"], "ann");
        assert!(tasks() > 0);
        drop((entered, watcher));
        sleep(Duration::from_secs(2)).await;
    }
}

#[test]
fn data_is_a_small_object_on_one_line() {
    assert_eq!(data("{\r\n \"a\": \"\\n\" }").0, r#"{"a":"\n"}"#);
    let (deep, growing) = (format!("{}{}", "[".repeat(16), "]".repeat(16)), ["1e15"; 100].join(","));
    for (json, words) in [
        (String::new(), "a JSON object"),
        ("[]".to_owned(), "a JSON object"),
        (r#"{"a":1}}"#.to_owned(), "a JSON object"),
        (r#"{"phx_re\u0066":1}"#.to_owned(), "set by the node"),
        (largest_data().0 + " ", "it has 1025 bytes"),
        (format!(r#"{{"a":[{growing}]}}"#), "at most 1024"),
        (format!(r#"{{"a":{deep}}}"#), "more than 16 levels"),
    ] {
        let err = Data::parse(&json).unwrap_err().to_string();
        assert!(err.contains(words), "{json}: {err}");
    }
}

/// Enters a room until that fails. Returns the numbers of the entries, and the reason.
fn fill(clients: &mut OwnClients, room: &Room) -> (Vec<u64>, Full) {
    let (mut numbers, data) = (Vec::new(), largest_data());
    loop {
        match clients.enter(room, "ann", data.clone()) {
            Ok(number) => numbers.push(number),
            Err(full) => return (numbers, full),
        }
    }
}

#[test]
fn a_room_and_a_node_are_bounded_and_have_space_again_when_clients_leave() {
    let mut clients = OwnClients::new(&source("a"));
    let (first, _) = fill(&mut clients, &room("first"));
    assert!(first.len() * MAX_DATA_BYTES < MAX_ROOM_BYTES);
    for number in 1..MAX_NODE_BYTES / MAX_ROOM_BYTES {
        assert_eq!(fill(&mut clients, &room(&number.to_string())).1, Full::Room);
    }
    assert_eq!(fill(&mut clients, &room("last")).1, Full::Node);
    for number in &first {
        clients.leave(&room("first"), *number, Duration::ZERO);
    }
    assert!(clients.remove_leavers(Duration::ZERO).is_break());
    assert!(fill(&mut clients, &room("other")).0.len() >= first.len() - 1);
}

#[test]
fn a_person_who_runs_through_rooms_holds_few_places() {
    let mut clients = OwnClients::new(&source("a"));
    let rooms = Vec::from_iter((0..2 * MAX_LEAVERS).map(|number| room(&number.to_string())));
    for room in &rooms {
        let number = clients.enter(room, "ann", Data::default()).unwrap();
        clients.leave(room, number, STAYS_FOR);
    }
    let answer = clients.answer(&Question {
        epoch: Epoch(1),
        since: None,
        buckets: [],
        bits: Default::default(),
        rooms,
        waits: false,
    });
    let entries = answer.rooms.iter().map(|(_, entries)| entries.len());
    assert_eq!(entries.sum::<usize>(), MAX_LEAVERS);
}

/// The rules of a watching node, and of the nodes that it asks. A member without clients refuses, as a node does while it starts.
#[derive(Default)]
struct Nodes {
    views: Views,
    clients: BTreeMap<NodeId, OwnClients>,
    now: Duration,
    /// The rooms of the changes that were sent.
    sent: Vec<Room>,
    refusals: usize,
    /// Bytes of all questions.
    asked_bytes: usize,
}

impl Nodes {
    fn new(current: &[&str], refusing: &[&str]) -> Self {
        let mut this = Self::default();
        let clients = current
            .iter()
            .map(|node| (source(node).node, OwnClients::new(&source(node))));
        this.clients.extend(clients);
        let living = current.iter().chain(refusing).map(|node| (source(node).node, Epoch(1)));
        this.views.set_nodes(&living.collect(), Vec::new());
        this
    }

    fn at(&mut self, node: &str) -> &mut OwnClients {
        self.clients.get_mut(&source(node).node).unwrap()
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            for (node, serial, question) in self.views.take_questions(self.now) {
                self.asked_bytes += serde_json::to_vec(&question).unwrap().len();
                let (question, clients) = (as_read(&question), self.clients.get(&node));
                let answer = clients.map(|clients| as_read(&clients.answer(&question)));
                self.refusals += usize::from(answer.is_none());
                let changes = answer.iter().flat_map(|answer| &answer.changes);
                self.sent.extend(changes.map(|(room, ..)| room.clone()));
                self.views
                    .on_answer(&node, serial, answer.ok_or(NoAnswer::Refused), self.now);
            }
            self.now += BATCH;
            assert!(self.views.tick(self.now).is_continue());
        }
    }

    /// The number of entries in a watched room, and its missing nodes.
    fn list(&mut self, room: &Room) -> (usize, Value) {
        let mut watcher = self.views.watch(room, None, self.now).unwrap();
        let Poll::Ready(list) = pin!(watcher.next()).poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("{room:?} has no list");
        };
        let entries = list.by_connection().unwrap().matches("phx_ref").count();
        (entries, json!(list.other_missing().unwrap()))
    }
}

fn as_read<T: Serialize + DeserializeOwned>(written: &T) -> T {
    serde_json::from_value(serde_json::to_value(written).unwrap()).unwrap()
}

#[test]
fn a_node_that_refuses_is_named_as_missing_and_rarely_asked() {
    let mut nodes = Nodes::new(&["a"], &["starting"]);
    nodes.at("a").enter(&room("r"), "ann", Data::default()).unwrap();
    let _watcher = nodes.views.watch(&room("r"), None, nodes.now);
    nodes.run_for(BATCH);
    assert_eq!(nodes.list(&room("r")), (1, json!(["starting"])));
    nodes.run_for(Duration::from_secs(100));
    assert!(nodes.refusals < 20, "{}", nodes.refusals);
}

#[test]
fn a_node_sends_only_watched_changes_and_all_again_after_too_many() {
    let (mut nodes, watched, other) = (Nodes::new(&["a"], &[]), room("watched"), room("other"));
    let _watcher = nodes.views.watch(&watched, None, nodes.now);
    nodes.run_for(BATCH);
    let first = nodes.at("a").enter(&watched, "ann", Data::default()).unwrap();
    nodes.at("a").enter(&other, "ann", Data::default()).unwrap();
    nodes.run_for(BATCH);
    assert_eq!(nodes.sent, std::slice::from_ref(&watched));

    let clients = nodes.at("a");
    for name in ["bob", "cem"] {
        clients.enter(&watched, name, Data::default()).unwrap();
    }
    clients.leave(&watched, first, Duration::ZERO);
    for _ in 0..MAX_CHANGES / 2 {
        let number = clients.enter(&other, "dan", Data::default()).unwrap();
        clients.leave(&other, number, Duration::ZERO);
        assert!(clients.remove_leavers(Duration::ZERO).is_break());
    }
    nodes.run_for(2 * BATCH);
    assert_eq!((nodes.sent.len(), nodes.list(&watched)), (1, (2, json!([]))));
}

#[test]
fn a_further_room_is_asked_for_in_few_bytes_however_many_are_watched() {
    let mut nodes = Nodes::new(&["a"], &[]);
    let mut watch = |topic: usize| nodes.views.watch(&room(&topic.to_string()), None, Duration::ZERO);
    let _watchers = Vec::from_iter((0..3_000).map(&mut watch));
    nodes.run_for(10 * BATCH);
    nodes.at("a").enter(&room("new"), "ann", Data::default()).unwrap();
    let (_watcher, before) = (nodes.views.watch(&room("new"), None, nodes.now), nodes.asked_bytes);
    nodes.run_for(BATCH);
    assert_eq!(nodes.list(&room("new")), (1, json!([])));
    assert!(nodes.asked_bytes - before < 500, "{}", nodes.asked_bytes - before);
}

#[test]
fn questions_and_answers_have_the_fields_that_the_last_release_reads() {
    let mut nodes = Nodes::new(&["a"], &[]);
    let _watcher = nodes.views.watch(&room("r"), None, nodes.now);
    let (_, _, question) = nodes.views.take_questions(nodes.now).remove(0);
    assert_eq!(json!(question)["buckets"], json!([]));

    // The first question of a node of 0.9.0 lists its buckets beside the bits.
    let mut listing = json!(question);
    listing["buckets"] = json!([room("r").bucket()]);
    let listing: Question = serde_json::from_value(listing).unwrap();
    assert!(listing.wants_changes_in(&room("r")));
    assert_eq!(json!(nodes.at("a").answer(&listing))["reads_bits"], true);
}

#[test]
fn a_node_whose_entries_do_not_fit_is_missing_until_there_is_space() {
    let mut nodes = Nodes::new(&["a", "b", "c"], &[]);
    let rooms = Vec::from_iter((0..views::MAX_BYTES / MAX_ROOM_BYTES / 2).map(|number| room(&number.to_string())));
    let mut watchers = Vec::new();
    for room in &rooms {
        fill(nodes.at("a"), room);
        fill(nodes.at("b"), room);
        watchers.push(nodes.views.watch(room, None, nodes.now));
    }
    nodes.run_for(Duration::from_secs(2));
    let entries = fill(nodes.at("c"), &room("last")).0.len();
    let _watcher = nodes.views.watch(&room("last"), None, nodes.now);
    nodes.run_for(BATCH);
    assert_eq!(nodes.list(&room("last")), (0, json!(["c"])));
    watchers.pop();
    nodes.run_for(views::ASK_AGAIN_AFTER + 2 * BATCH);
    assert_eq!(nodes.list(&room("last")), (entries, json!([])));
}

#[test]
fn the_watched_rooms_are_bounded() {
    let mut views = Views::default();
    let mut watch = |number: usize| views.watch(&room(&number.to_string()), None, Duration::ZERO).err();
    assert!((0..views::MAX_ROOMS).all(|number| watch(number).is_none()));
    assert_eq!((watch(views::MAX_ROOMS), watch(0)), (Some(Full::Watched), None));
}

#[test]
fn users_leave_watched_rooms_to_ordinary_users_and_to_others() {
    let (mut views, mut rooms) = (Views::default(), 0);
    let mut watch_all = |rooms_of_user| {
        while views
            .watch(&room(&rooms.to_string()), rooms_of_user, Duration::ZERO)
            .is_ok()
        {
            rooms += 1;
        }
        rooms
    };
    let eighths = [Some(17), Some(16), None].map(&mut watch_all);
    assert_eq!(eighths, [5, 7, 8].map(|eighths| views::MAX_ROOMS / 8 * eighths));
}

#[test]
fn users_that_fill_a_room_and_the_node_leave_space_for_an_ordinary_user_and_others() {
    let (mut clients, data) = (OwnClients::new(&source("a")), largest_data());
    let mut refusals = Vec::new();
    for (user, place) in (0..300).flat_map(|user| (0..256).map(move |place| (user, place))) {
        let room = room(&if place < 16 {
            "lobby".to_owned()
        } else {
            format!("{user}:{place}")
        });
        refusals.extend(
            clients
                .enter_as_user(&room, &format!("user:{user}"), data.clone())
                .err(),
        );
    }
    assert!(refusals.contains(&Full::Node));
    assert_eq!(
        clients.enter_as_user(&room("lobby"), "user:ann", data.clone()).err(),
        None
    );
    let mut users = (300..).map(|user| clients.enter_as_user(&room("lobby"), &format!("user:{user}"), data.clone()));
    assert_eq!(users.find_map(Result::err), Some(Full::Room));
    assert!(fill(&mut clients, &room("lobby")).0.len() > 300);
}

#[test]
fn an_entry_of_a_user_costs_all_of_its_data_in_the_room_unless_nothing_changes() {
    let (mut clients, lobby) = (OwnClients::new(&source("a")), room("lobby"));
    let enter = |clients: &mut OwnClients, name| clients.enter_as_user(&lobby, name, largest_data()).unwrap();
    let entered = ["user:ann", "user:ann", "user:bob"].map(|name| enter(&mut clients, name));
    assert_eq!(entered.map(|(_, bytes)| bytes / 1024), [1, 2, 1]);
    clients.leave(&lobby, entered[0].0, Duration::MAX);
    assert_eq!(enter(&mut clients, "user:ann"), (entered[0].0, 0));
}

#[test]
fn the_large_rooms_of_users_leave_space_for_their_small_rooms_and_the_rooms_of_others() {
    let mut nodes = Nodes::new(&["a", "b", "c"], &[]);
    let mut watchers = Vec::new();
    for room in (0..7).map(|number| room(&number.to_string())) {
        fill(nodes.at("a"), &room);
        fill(nodes.at("b"), &room);
        watchers.push(nodes.views.watch(&room, Some(1), nodes.now));
    }
    nodes.run_for(Duration::from_secs(2));
    nodes.at("c").enter(&room("small"), "ann", Data::default()).unwrap();
    let entries = fill(nodes.at("c"), &room("large")).0.len();
    watchers.push(nodes.views.watch(&room("small"), Some(1), nodes.now));
    watchers.push(nodes.views.watch(&room("large"), None, nodes.now));
    nodes.run_for(2 * BATCH);
    assert_eq!(nodes.list(&room("6")), (0, json!(["a", "b"])));
    assert_eq!(nodes.list(&room("small")), (1, json!([])));
    assert_eq!(nodes.list(&room("large")), (entries, json!([])));
}
