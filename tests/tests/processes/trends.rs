//! `bellwether metrics` in a mesh of processes: with tags, and hosts that have gone.

use bellwether_tests::deadline::patiently;
use bellwether_tests::{Lab, wait_until_linked};

const REPORT: &str = r#"broadcast metrics {"component":"shop","metrics":{"depth":7}}"#;

#[tokio::test]
async fn a_stopped_host_is_named_and_its_course_is_found_by_its_tag_unless_it_has_no_copies() {
    let lab = Lab::default();
    let a = lab.node("a").with_integration().start().await;
    let start = async |name, more: &str| {
        let file = lab.write(&format!("{name}.toml"), &format!("[tags]\nrole = 'db'\n{more}"));
        lab.node(name)
            .config(&file)
            .with_integration()
            .seed(a.mesh())
            .start()
            .await
    };
    let (mut b, mut c) = (
        start("b", "").await,
        start("c", "[instances.metrics]\ncopies = 0").await,
    );
    wait_until_linked(&[&a, &b, &c]).await;
    for node in [&a, &b, &c] {
        node.run(REPORT).await.expect(0, &[]);
    }
    let hosts = async || {
        let list = a.ask("metrics depth --tag role=db --since 2h").await;
        Vec::from_iter(
            list["series"]
                .as_array()
                .unwrap()
                .iter()
                .map(|series| series["host"].clone()),
        )
    };
    patiently("b and c answer", async || hosts().await == ["b", "c"]).await;
    let of_two = a.ask("metrics depth --host a,c").await;
    assert_eq!(of_two["series"].as_array().unwrap().len(), 2, "{of_two}");
    assert_eq!((b.terminate().await, c.terminate().await), (0, 0));
    assert_eq!(hosts().await, ["b"]);
    a.run("metrics depth").await.expect(0, &["no answer from b, c"]);
}
