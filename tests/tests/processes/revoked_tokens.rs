//! Goal: a token that one node lists as revoked is refused by every node, until that node takes it off its list.

use bellwether_tests::deadline::eventually;
use bellwether_tests::program::{Finished, bellwether};
use bellwether_tests::{Lab, Process, wait_until_linked};

async fn start(lab: &Lab, name: &str, seed: Option<&Process>) -> Process {
    let list = lab.folder().join(format!("{name}.revoked"));
    let config = format!("[access]\nanonymous = ['look']\nrevoked_tokens = {list:?}");
    let config = lab.write(&format!("{name}.toml"), &config);
    let node = lab.node(name).option("--config", config.to_str().unwrap());
    seed.into_iter()
        .fold(node, |node, seed| node.seed(seed.mesh()))
        .start()
        .await
}

async fn publish(node: &Process, token: &str) -> u16 {
    let mut client = node.client().await.with_token(token);
    client.call("POST /v1/publish/events/orders {}").await.status.as_u16()
}

#[tokio::test]
async fn a_token_on_the_list_of_one_node_is_refused_by_all_also_after_restarts() {
    let lab = Lab::default();
    let mut a = start(&lab, "a", None).await;
    let mut b = start(&lab, "b", Some(&a)).await;
    wait_until_linked(&[&a, &b]).await;
    let run = async |line: &str| {
        let mut command = bellwether();
        command.args(line.split(' ')).env("SECRET_KEY_BASE", lab.secret());
        Finished::of(command.current_dir(lab.folder()))
            .await
            .stdout
            .trim()
            .to_owned()
    };
    let leaked = run("token new --name web --allow-publish events:*").await;
    let other = run("token new --name web --allow-publish events:*").await;
    assert_eq!(publish(&b, &leaked).await, 200);
    run(&format!("token revoke {leaked} --file a.revoked")).await;
    eventually("b refuses it", async || publish(&b, &leaked).await == 401).await;
    assert_eq!(publish(&b, &other).await, 200);

    a.terminate().await;
    b.terminate().await;
    let b = start(&lab, "b", None).await;
    assert_eq!(publish(&b, &leaked).await, 401);
    let c = start(&lab, "c", Some(&b)).await;
    eventually("a newcomer refuses it", async || publish(&c, &leaked).await == 401).await;

    lab.write("a.revoked", "");
    let a = start(&lab, "a", Some(&b)).await;
    for node in [&a, &b, &c] {
        eventually("it is valid again", async || publish(node, &leaked).await == 200).await;
    }
}
