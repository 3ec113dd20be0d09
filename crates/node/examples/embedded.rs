//! Two nodes in one program: one publishes an order, and the other receives it.
//!
//! `cargo run -p bellwether --example embedded`

use std::error::Error;

use bellwether::{Delivery, Instance, Node, NodeId, Pattern, Topic};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    number: u32,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    // A real mesh needs a secret of its own: `bellwether secret new`. These nodes listen only on this host.
    let secret = "only-for-this-example-and-long-enough-for-it";
    let data = tempfile::tempdir()?;
    let builder = |name| -> Result<_, Box<dyn Error>> {
        let builder = Node::builder(NodeId::new(name)?).secrets([secret])?;
        Ok(builder.data_dir(data.path().join(name)))
    };
    let shop = builder("shop")?.start().await?;
    let seed = shop.listen_addr().ok_or("the shop has no mesh")?.to_string();
    let billing = builder("billing")?.seed(seed).start().await?;
    billing.joined().await;

    let (mut orders, _) = billing.subscribe(Instance::Events, [Pattern::new("orders:*")?]).await?;
    shop.publish_json(
        Instance::Events,
        Topic::new("orders:new")?,
        "order_placed",
        &Order { number: 7 },
    )?;
    while let Some(delivery) = orders.next().await {
        match delivery {
            Delivery::Message(message) => {
                let order: Order = serde_json::from_slice(message.payload())?;
                println!("{order:?} from {}", message.reporting_node());
                break;
            }
            notice => println!("{notice:?}"),
        }
    }
    billing.shutdown().await;
    shop.shutdown().await;
    Ok(())
}
