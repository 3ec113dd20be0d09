use bellwether::config::Secrets;
use serde_json::json;

use crate::server::TestServer;

const SECRETS: [&str; 2] = ["0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"];

#[tokio::test]
async fn the_current_keys_are_listed_by_id() {
    let secrets = |texts: &[&str]| Secrets::new(texts.iter().copied()).unwrap();
    let server = TestServer::configured(|config| config.secrets = secrets(&SECRETS)).await;
    let mut client = server.client().await;
    let answer = client.get("/v1/keys").await;
    assert!(SECRETS.iter().all(|secret| !answer.body.contains(secret)));
    let before = answer.json();
    let id = |index: usize| before["keys"][index]["id"].as_str().unwrap();
    assert!(
        id(0) != id(1) && [id(0), id(1)].iter().all(|id| id.len() == 16),
        "{before}"
    );
    let shown = |ids: [&str; 2]| json!({"keys": [{"id": ids[0], "signs": true}, {"id": ids[1], "signs": false}], "members": []});
    assert_eq!(before, shown([id(0), id(1)]));
    server
        .node
        .replace_secrets(&secrets(&[SECRETS[1], SECRETS[0]]))
        .unwrap();
    assert_eq!(client.get("/v1/keys").await.json(), shown([id(1), id(0)]));
    server.node.shutdown().await;
}

#[tokio::test]
async fn without_a_secret_there_are_no_keys() {
    let server = TestServer::start().await;
    let answer = server.client().await.get("/v1/keys").await;
    assert_eq!(answer.json(), json!({"keys": [], "members": []}));
}
