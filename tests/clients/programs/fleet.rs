use bellwether_client::{Beginning, Client, Delivery, Instance, Pattern};

async fn fleet(node: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(node).await?;
    for (path, fields) in [
        ("/v1/broadcast/health_update", r#"{"component":"shop","status":"healthy"}"#),
        ("/v1/messages/logging/log_entry", r#"{"level":"info","module":"shop","message":"the shop is open"}"#),
        ("/v1/broadcast/alert", r#"{"alert_type":"payments","severity":"warning","message":"the bank is slow"}"#),
    ] {
        client.post::<serde_json::Value>(path, fields).await?;
    }

    let all = Pattern::new("*")?;
    let patterns = [Instance::Health, Instance::Logging, Instance::Alerts].map(|instance| (instance, all.clone()));
    let mut mesh = client.subscribe(patterns).from(Beginning::Last(10)).open().await?;
    while let Some(delivery) = mesh.next().await {
        match delivery? {
            Delivery::Message(message) => {
                println!("{} {} {}", message.originating_node, message.event, message.text().unwrap_or_default());
            }
            Delivery::Gap(gap) => println!("missed {gap:?}"),
            Delivery::EpochEnded(end) if end.tail_unknown => println!("missed {end:?}"),
            _ => {}
        }
    }
    Ok(())
}
