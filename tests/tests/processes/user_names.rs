//! The name of a user stays text in commands and listings.

use bellwether_tests::Lab;
use bellwether_tests::program::Finished;
use serde_json::json;

const NAME: &str = "auth0|josé '$(id)' 50%?#+";

#[tokio::test]
async fn a_worker_gets_the_name_of_a_user_and_an_operator_blocks_it() {
    let lab = Lab::default();
    let node = lab.node("a").start().await;
    let run = async |arguments: &str, last: &str| Finished::of(node.command(arguments).arg(last)).await;
    node.run("groups set chat events chat").await.expect(0, &[]);
    let wanted = json!({"name": NAME, "allow_publish": ["events:chat"]});
    let made = node
        .client()
        .await
        .call(&format!("POST /v1/tokens {wanted}"))
        .await
        .json();
    let mut user = node.client().await.with_token(made["token"].as_str().unwrap());
    let forged = [("bellwether-header-bellwether_user", "bob")];
    for client in [&mut user, &mut node.client().await] {
        assert_eq!(
            client
                .send("POST", "/v1/publish/events/chat", &forged, "x")
                .await
                .status,
            200
        );
    }
    let worked = run(
        "work chat --count 2 --command",
        r#"echo "[$BELLWETHER_HEADER_BELLWETHER_USER]""#,
    )
    .await;
    assert_eq!(worked.stdout, format!("[{NAME}]\n[]\n"));

    let principal = format!("user:{NAME}");
    run("token block", &principal).await.expect(0, &[]);
    assert_eq!(user.get("/v1/me").await.status, 401);
    assert!(node.run("token blocked").await.stdout.contains(&principal));
    run("token unblock", &principal).await.expect(0, &[]);
    assert_eq!(user.get("/v1/me").await.status, 200);
}
