//! A process of orders, with workers that hang, cards that are declined, and nodes that are killed or frozen.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether_client::{AppendError, Client, Draft, Expect, Job, Topic};
use bellwether_lock::Mutex;
use bellwether_tests::deadline::{eventually, patiently};
use bellwether_tests::{Lab, Process};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

const ORDERS: u64 = 1_000;
/// Orders are placed in this many parts, with a fault after each.
const PARTS: u64 = 5;
const TASKS: [&str; 5] = ["reserve", "reserve-undo", "charge", "charge-undo", "ship"];
/// Time limit of the payment, and how long a hanging worker takes.
const WITHIN: &str = "4s";
const HANGS_FOR: Duration = Duration::from_secs(6);

/// What the warehouse and the bank know of an order. As the page asks of workers, a step that was undone stays so.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Order {
    /// `Some(false)`: undone.
    is_reserved: Option<bool>,
    is_charged: Option<bool>,
    is_shipped: bool,
}

type Ledger = Arc<Mutex<BTreeMap<u64, Order>>>;

fn is_declined(order: u64) -> bool {
    order.is_multiple_of(7)
}

async fn work_on(job: Job, task: &str, ledger: Ledger) {
    let number: u64 = job.message().json().expect("the payload of the event");
    let hangs = match task {
        "charge" => number % 50 == 1,
        _ => number % 50 == 2 && job.delivery() == 1,
    };
    if hangs {
        sleep(HANGS_FOR).await;
    }
    let mut ledger = ledger.lock();
    let order = ledger.entry(number).or_default();
    match task {
        "reserve" => drop(order.is_reserved.get_or_insert(true)),
        "reserve-undo" => order.is_reserved = Some(false),
        "charge" if is_declined(number) => return job.give_up("declined"),
        "charge" => drop(order.is_charged.get_or_insert(true)),
        "charge-undo" => order.is_charged = Some(false),
        _ => order.is_shipped = true,
    }
    job.done();
}

/// Works on a task at a node, also after its restarts.
async fn work(client: Client, task: &'static str, ledger: Ledger) {
    let mut jobs = JoinSet::new();
    loop {
        if let Ok(mut worker) = client.work(format!("checkout-{task}")).capacity(50).open().await {
            while let Some(Ok(job)) = worker.next().await {
                jobs.spawn(work_on(job, task, ledger.clone()));
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn define(node: &Process, version: u64) {
    let step = |name: &str, undo: bool, within: Option<&str>| json!({"name": name, "undo": undo, "within": within, "ack_wait": "2s", "max_deliveries": 0});
    // Later runs have no limit for the reservation.
    let reserve = step("reserve", true, (version == 1).then_some("1m"));
    let steps = [reserve, step("charge", true, Some(WITHIN)), step("ship", false, None)];
    let definition = json!({"stream": "orders", "start": "order_placed", "steps": steps});
    eventually("the process is defined", async || {
        let request = format!("PUT /v1/processes/checkout {definition}");
        node.client().await.call(&request).await.status.is_success()
    })
    .await;
}

/// Places an order once, however often that has to be tried.
async fn place(client: Client, number: u64) {
    let topic = Topic::new(&format!("orders:{number}")).expect("a topic");
    let event = Draft::new(topic, "order_placed").json(number.to_string());
    let (orders, events) = (client.stream("orders"), [event]);
    // The wrong version is that of an earlier attempt.
    while !matches!(
        orders.append(Expect::Version(0), &events).await,
        Ok(_) | Err(AppendError::WrongVersion { .. })
    ) {
        sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_a_thousand_orders_is_shipped_or_cancelled() {
    let (lab, ledger) = (Lab::default(), Ledger::default());
    let mut nodes = lab.three().await;
    nodes[0]
        .run("streams create orders events orders:*")
        .await
        .expect(0, &[]);
    define(&nodes[1], 1).await;
    // The events and the runs have different homes.
    nodes[0].run("streams move checkout b").await.expect(0, &[]);
    let clients = nodes
        .each_ref()
        .map(|node| Client::options().client(node.url()).expect("an address"));
    let mut workers = JoinSet::new();
    for client in &clients {
        for task in TASKS {
            workers.spawn(work(client.clone(), task, ledger.clone()));
        }
    }

    for part in 0..PARTS {
        let numbers = part * ORDERS / PARTS + 1..=(part + 1) * ORDERS / PARTS;
        let placing = numbers.map(|number| place(clients[number as usize % 3].clone(), number));
        let mut placing: JoinSet<()> = placing.collect();
        patiently("the orders are placed", async || {
            while placing.try_join_next().is_some() {}
            placing.is_empty()
        })
        .await;
        match part {
            0 | 2 => {
                let (killed, seed) = if part == 0 { (1, 0) } else { (2, 1) };
                nodes[killed].kill().await;
                nodes[killed] = lab.restart(&nodes[killed], &nodes[seed]).await;
            }
            1 => {
                // For the others, the home of the runs is cut off.
                nodes[1].pause();
                sleep(Duration::from_secs(5)).await;
                nodes[1].resume();
                define(&nodes[2], 2).await;
            }
            _ => {
                let [a, b, c] = &mut nodes;
                tokio::join!(a.kill(), b.kill(), c.kill());
                for node in 0..3 {
                    nodes[node] = lab.restart(&nodes[node], &nodes[(node + 2) % 3]).await;
                }
            }
        }
    }

    let state = patiently("all runs have ended", async || {
        let state: Value = clients[2].get("/v1/processes/checkout").await.ok()?;
        let runs: Vec<Value> = clients[0].get("/v1/processes/checkout/runs").await.ok()?;
        let ended = state["done"].as_u64()? + state["undone"].as_u64()?;
        (ended >= ORDERS && runs.is_empty()).then_some(state)
    })
    .await;
    let ledger = ledger.lock().clone();
    let shipped = ledger.values().filter(|order| order.is_shipped).count() as u64;
    assert_eq!(
        (&state["done"], &state["undone"]),
        (&shipped.into(), &(ORDERS - shipped).into())
    );
    assert_eq!(ledger.len() as u64, ORDERS);
    for (number, order) in &ledger {
        let has_all = (order.is_reserved, order.is_charged) == (Some(true), Some(true));
        let has_nothing = order.is_reserved == Some(false) && order.is_charged != Some(true);
        match order.is_shipped {
            true => assert!(has_all && !is_declined(*number), "{number}: {order:?}"),
            false => assert!(has_nothing, "{number}: {order:?}"),
        }
    }
    assert!(shipped > 0, "{state}");
    let shown = nodes[2].run("processes show checkout orders:7").await;
    shown.expect(0, &[]);
    assert!(
        shown.stdout.contains("): undone after") && shown.stdout.contains("└─ undo"),
        "{}",
        shown.stdout
    );
}
