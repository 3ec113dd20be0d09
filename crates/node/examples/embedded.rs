//! Two nodes in one program: one publishes an order, and the other receives it.
//!
//! `cargo run -p bellwether --example embedded`

use std::error::Error;

use bellwether::{Node, NodeId};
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
    let billing = builder("billing")?.seed(seed).start().await?.bus();
    let shop = shop.bus();

    let mut orders = billing.subscribe::<Order>("orders:*").await?;
    shop.publish("orders:new", &Order { number: 7 }).await?;
    if let Some(order) = orders.next().await.transpose()? {
        println!("{:?} from {}", order.payload, order.reporting_node);
    }
    billing.close().await?;
    Ok(shop.close().await?)
}
