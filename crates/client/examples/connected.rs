//! Publishes an order at the node on this host, and receives it. Run `bellwether start` first.
//!
//! `cargo run -p bellwether-client --example connected [ADDRESS]`

use std::error::Error;

use bellwether_client::Client;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    number: u32,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    order(std::env::args().nth(1).as_deref().unwrap_or("http://127.0.0.1:7480")).await
}

pub(crate) async fn order(node: &str) -> Result<(), Box<dyn Error>> {
    let bus = Client::connect(node).await?.bus();
    let mut orders = bus.subscribe::<Order>("orders:*").await?;
    bus.publish("orders:new", &Order { number: 7 }).await?;
    if let Some(order) = orders.next().await.transpose()? {
        println!("{:?} from {}", order.payload, order.reporting_node);
    }
    Ok(bus.close().await?)
}
