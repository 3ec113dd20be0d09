//! Who may take a backup, and who may restore one.

use bellwether::streams::StreamName;
use bellwether_access::{Grant, Policy};

use crate::access::{grant, server};

fn administering(allow: &[&str], deny: &[&str]) -> Grant {
    Grant {
        administer: true,
        ..grant(allow, deny)
    }
}

#[tokio::test]
async fn a_backup_needs_the_rights_for_each_message_also_on_topics_that_the_stream_has_had() {
    let server = server(Policy::closed()).await;
    let mut all = server.client_with(&administering(&["events:*"], &[])).await;
    for request in [
        r#"PUT /v1/streams/staff {"instance":"events","patterns":["salaries:*"]}"#,
        "POST /v1/append/staff/salaries:eve?expect=any 7000",
        r#"PUT /v1/streams/staff {"instance":"events","patterns":["names:*"]}"#,
    ] {
        assert!(all.call(request).await.status.is_success(), "{request}");
    }
    assert_eq!(all.begin("GET", "/v1/backup/staff", &[], "").await.status(), 200);
    let staff = StreamName::new("staff").unwrap();
    let part = server.node.internals().save_part(&staff, None).await.unwrap().encode();
    server.node.streams().delete(&staff).await.unwrap();

    let limited = [
        administering(&["events:salaries:*"], &[]),
        administering(&["events:names:*"], &[]),
        administering(&["events:*"], &["events:salaries:*"]),
    ];
    for may in &limited {
        let mut client = server.client_with(may).await;
        let answer = client.send("POST", "/v1/restore/staff", &[], part.clone()).await;
        answer.expect_error("403 denied", "");
    }
    let mut all = server.client_with(&administering(&["events:*"], &[])).await;
    let other = all.send("POST", "/v1/restore/other", &[], part.clone()).await;
    other.expect_error("400 bad_body", "of the stream `staff`");
    let cut = all
        .send("POST", "/v1/restore/staff", &[], part[..part.len() - 1].to_vec())
        .await;
    cut.expect_error("400 bad_body", "not a part of a backup");
    assert_eq!(
        all.send("POST", "/v1/restore/staff", &[], part).await.json()["restored"],
        true
    );
    for may in &limited {
        let answer = server.client_with(may).await.get("/v1/backup/staff").await;
        answer.expect_error("403 denied", "");
    }
    all.get("/v1/backup/staff?after=7")
        .await
        .expect_error("400 bad_query", "`next`");
}
