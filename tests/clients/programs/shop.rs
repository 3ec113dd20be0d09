use std::error::Error;

use bellwether_client::{Client, Delivery, Draft, Expect, Instance, Pattern, Topic};

async fn shop(node: &str) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(node).await?;
    client.put::<serde_json::Value>("/v1/streams/ORDERS", r#"{"instance":"events","patterns":["orders:*"]}"#).await?;
    let billing = r#"{"stream":"ORDERS","begin":"earliest","ack_wait_ms":5000}"#;
    client.put::<serde_json::Value>("/v1/groups/ORDERS-billing", billing).await?;
    let mut orders = client.subscribe([(Instance::Events, Pattern::new("orders:*")?)]).open().await?;

    let order = Draft::new(Topic::new("orders:new")?, "order_placed").json(r#"{"number":1}"#);
    client.stream("ORDERS").append(Expect::Any, &[order]).await?;

    while let Some(delivery) = orders.next().await {
        match delivery? {
            Delivery::Message(order) => {
                println!("seen {}", order.json::<serde_json::Value>()?["number"]);
                break;
            }
            Delivery::Gap(gap) => eprintln!("missed {} orders", gap.count),
            _ => {}
        }
    }

    let mut worker = client.work("ORDERS-billing").open().await?;
    if let Some(job) = worker.next().await.transpose()? {
        println!("billed {}", job.message().json::<serde_json::Value>()?["number"]);
        job.done_confirmed().await?;
    }
    Ok(())
}
