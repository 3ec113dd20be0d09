//! Publishes an order at the node on this host, and receives it. Run `bellwether start` first.
//!
//! `cargo run -p bellwether-client --example connected [ADDRESS]`

use std::error::Error;

use bellwether_client::{Client, Delivery, Instance, Pattern, Topic};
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
    let client = Client::connect(node).await?;
    let mut orders = client
        .subscribe([(Instance::Events, Pattern::new("orders:*")?)])
        .open()
        .await?;
    let (topic, order) = (Topic::new("orders:new")?, Order { number: 7 });
    client
        .publish_json(Instance::Events, topic, "order_placed", &order)
        .await?;
    while let Some(delivery) = orders.next().await {
        match delivery? {
            Delivery::Message(message) => {
                println!("{:?} from {}", message.json::<Order>()?, message.reporting_node);
                break;
            }
            notice => println!("{notice:?}"),
        }
    }
    Ok(())
}
