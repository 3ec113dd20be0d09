async fn report(node: &str) -> Result<(), Box<dyn std::error::Error>> {
    use bellwether_client::Client;
    let client = Client::options().client(node)?;
    let post = async |path: &'static str, fields: &'static str| {
        if let Err(error) = client.post::<serde_json::Value>(path, fields).await {
            println!("not reported: {error}");
        }
    };
    post("/v1/messages/logging/log_entry", r#"{"level":"info","module":"shop","message":"the shop is open"}"#).await;
    post("/v1/broadcast/alert", r#"{"alert_type":"payments","severity":"warning","message":"the bank is slow"}"#).await;
    loop {
        post("/v1/broadcast/health_update", r#"{"component":"shop","status":"healthy","details":{"interval_ms":5000}}"#).await;
        post("/v1/broadcast/metrics", r#"{"component":"shop","metrics":{"open_orders":3}}"#).await;
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    }
}
