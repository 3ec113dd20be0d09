use bellwether_client::{Client, Delivery, Draft, Instance, Pattern, Topic};

async fn signups(node: &str) -> Result<(), Box<dyn std::error::Error>> {
    let client = Client::connect(node).await?;
    let mut signups = client.subscribe([(Instance::Events, Pattern::new("signups:*")?)]).open().await?;
    let signup = Draft::new(Topic::new("signups:new")?, "signed_up").json(r#"{"user":"ann"}"#);
    client.publish(Instance::Events, &signup).await?;

    while let Some(delivery) = signups.next().await {
        match delivery? {
            Delivery::Message(message) => println!("received {}", String::from_utf8_lossy(&message.payload)),
            notice => println!("notice {notice:?}"),
        }
    }
    Ok(())
}
