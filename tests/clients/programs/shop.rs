use std::error::Error;

use bellwether_client::{Client, Delivery, Draft, Expect, Instance, Pattern, Topic};

async fn shop(node: &str) -> Result<(), Box<dyn Error>> {
    let client = Client::connect(node).await?;
    client.put::<serde_json::Value>("/v1/streams/ORDERS", r#"{"instance":"events","patterns":["orders:*"]}"#).await?;
    client.put::<serde_json::Value>("/v1/groups/billing", r#"{"stream":"ORDERS","begin":"earliest"}"#).await?;
    let mut orders = client.subscribe([(Instance::Events, Pattern::new("orders:*")?)]).open().await?;

    let order = Draft::new(Topic::new("orders:new")?, "order_placed").text("1");
    client.stream("ORDERS").append(Expect::Any, &[order]).await?;

    while let Some(delivery) = orders.next().await {
        match delivery? {
            Delivery::Message(order) => {
                println!("seen {}", order.text()?);
                break;
            }
            Delivery::Gap(gap) => eprintln!("missed {} orders", gap.count),
            _ => {}
        }
    }

    let mut worker = client.work("billing").open().await?;
    if let Some(job) = worker.next().await.transpose()? {
        println!("billed {}", job.message().text()?);
        job.done_confirmed().await?;
    }
    Ok(())
}
