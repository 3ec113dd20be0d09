//! Permissions: each way to publish and to receive, with each outcome.

use std::time::Duration;

use bellwether::{Draft, Instance, Timestamp, Topic};
use bellwether_access::{
    Access, Claims, Grant, Limits, LimitsOverride, Permission, Policy, Principal, Revoked, TokenId, TokenKeys,
};
use bellwether_message::KeyRing;

use crate::test_server::TestServer;
use crate::wire::Wire;

const HOUR: Duration = Duration::from_hours(1);

pub(crate) fn permissions(texts: &[&str]) -> Vec<Permission> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

/// Subjects below `orders`, except `orders.secret`; `events.news`, only to subscribe; and inboxes for replies.
fn grant() -> Grant {
    let orders = "events:$nats:orders:*";
    Grant {
        allow_publish: permissions(&[orders, "alerts:warnings"]),
        allow_subscribe: permissions(&[orders, "events:news", "events:$nats:_INBOX:*"]),
        deny_publish: permissions(&["events:$nats:orders:secret"]),
        deny_subscribe: permissions(&["events:$nats:orders:secret"]),
        ..Grant::default()
    }
}

pub(crate) fn keys() -> TokenKeys {
    let secret = "0123456789abcdef0123456789abcdef";
    TokenKeys::new("lab", &KeyRing::new("lab", [secret]).unwrap())
}

pub(crate) fn token_of(name: &str, grant: Grant) -> String {
    let claims = Claims::new(TokenId::new([1; 8]), name, grant, Timestamp::now(), HOUR).unwrap();
    keys().sign(claims).unwrap()
}

fn token_with(grant: Grant, id: u8, now: Timestamp, age: Duration) -> String {
    let claims = Claims::new(TokenId::new([id; 8]), "web", grant, now, age).unwrap();
    keys().sign(claims).unwrap()
}

fn token(id: u8) -> String {
    token_with(grant(), id, Timestamp::now(), HOUR)
}

async fn with_policy(policy: Policy) -> (TestServer, Access) {
    let access = Access::new(policy, Some(keys()));
    (TestServer::with_access(access.clone()).await, access)
}

async fn client_with_token(server: &TestServer, token: &str) -> Wire {
    let options = format!(r#"{{"verbose":false,"headers":true,"no_responders":true,"auth_token":"{token}"}}"#);
    server.client_with(&options).await
}

async fn client_with_grant(server: &TestServer, grant: Grant) -> Wire {
    client_with_token(server, &token_with(grant, 9, Timestamp::now(), HOUR)).await
}

#[tokio::test]
async fn a_client_without_a_valid_token_is_refused() {
    let (server, access) = with_policy(Policy::closed()).await;
    let a_minute_ago = Timestamp::from_millis(Timestamp::now().as_millis() - 60_000);
    let expired = token_with(grant(), 2, a_minute_ago, Duration::from_secs(1));
    access.set_revoked(Revoked::parse(&TokenId::new([3; 8]).to_string()).0);
    let mut of_user = keys().verify(&token(4)).unwrap();
    (of_user.name, of_user.maker) = ("user:ann".to_owned(), Some("web".to_owned()));
    for credentials in [
        String::new(),
        format!(r#","auth_token":"{}""#, keys().sign(of_user).unwrap()),
        r#","auth_token":"bwt1_x""#.to_owned(),
        format!(r#","auth_token":"{}""#, token(1).replace('a', "b")),
        format!(r#","auth_token":"{expired}""#),
        format!(r#","user":"web","pass":"{}""#, token(3)),
    ] {
        let mut wire = Wire::connect(server.addr).await;
        assert_eq!(wire.info["auth_required"], true);
        wire.send(&format!("CONNECT {{\"verbose\":false{credentials}}}\r\nPING\r\n"))
            .await;
        wire.expect_end("-ERR 'Authorization Violation'").await;
    }
    // A client that sends no `CONNECT` is anonymous, too.
    let mut wire = Wire::connect(server.addr).await;
    wire.send("PUB orders.new 0\r\n\r\n").await;
    wire.expect_end("-ERR 'Authorization Violation'").await;
    for credentials in [
        format!(r#""auth_token":"{}""#, token(1)),
        format!(r#""user":"anybody","pass":"{}""#, token(1)),
    ] {
        let mut wire = Wire::connect(server.addr).await;
        wire.carry_out(&format!("CONNECT {{\"verbose\":false,{credentials}}}\r\n"))
            .await;
    }
}

#[tokio::test]
async fn a_new_policy_ends_subscriptions_and_announces_the_new_payload_limit() {
    let (server, access) = with_policy(Policy::closed()).await;
    let options = format!(r#"{{"verbose":false,"protocol":1,"auth_token":"{}"}}"#, token(1));
    let mut wire = server.client_with(&options).await;
    wire.carry_out("SUB orders.> 1\r\nSUB orders.> workers 2\r\nSUB events.news 3\r\n")
        .await;
    let denied = Grant {
        deny_subscribe: permissions(&["events:$nats:orders:*"]),
        ..Grant::default()
    };
    let mut limits = Limits::default();
    limits.payload_bytes = 10;
    let policy = Policy::closed().with_principal(Principal::new("web", denied));
    access.set_policy(policy.with_limits(limits));
    for _ in 0..2 {
        wire.expect("-ERR 'Permissions Violation for Subscription to \"orders.>\"'")
            .await;
    }
    assert_eq!(wire.next_info().await["max_payload"], 10);
    server.publish(Instance::Events, "news", "x");
    wire.expect_message("MSG events.news 3", "x").await;
    // Over the new limit, of which some client libraries take no notice.
    wire.send("PUB orders.new 11\r\n12345678901\r\n").await;
    wire.expect(
        "-ERR 'Permissions Violation for Publish to \"orders.new\": the payload has 11 bytes; at most 10 are allowed'",
    )
    .await;
    wire.sync().await;
}

#[tokio::test]
async fn a_wide_subscription_gets_only_the_permitted_topics() {
    let (server, _) = with_policy(Policy::closed()).await;
    let mut wire = client_with_token(&server, &token(1)).await;
    wire.carry_out("SUB orders.> 1\r\nSUB > 2\r\nSUB orders.new workers 3\r\n")
        .await;
    for (instance, topic) in [
        (Instance::Events, "$nats:orders:secret"),
        (Instance::Events, "$nats:bills:new"),
        (Instance::Events, "other"),
        (Instance::Alerts, "news"),
        (Instance::Audit, "news"),
        (Instance::Events, "news"),
        (Instance::Events, "$nats:orders:new"),
    ] {
        server.publish(instance, topic, topic);
    }
    wire.expect_sorted(&[
        "HMSG events.news 2 news",
        "HMSG orders.new 1 $nats:orders:new",
        "HMSG orders.new 2 $nats:orders:new",
        "HMSG orders.new 3 $nats:orders:new",
    ])
    .await;
    wire.sync().await;
}

/// The payload of a message about the health of a store names the subscription, its topic does not.
#[tokio::test]
async fn a_denial_covers_what_a_message_about_health_concerns() {
    let (server, _) = with_policy(Policy::closed()).await;
    let grant = Grant {
        allow_subscribe: permissions(&["health:*"]),
        deny_subscribe: permissions(&["health:subscription_health:main:billing"]),
        ..Grant::default()
    };
    let mut wire = client_with_grant(&server, grant).await;
    wire.carry_out("SUB health.main.health 1\r\n").await;
    for name in ["orders", "billing", "orders"] {
        let topic = Topic::new("main:health").unwrap();
        let draft = Draft::new(topic, "e").json(format!(r#"{{"subscription_name":"{name}"}}"#));
        server.node.publish(Instance::Health, &draft).unwrap();
    }
    for _ in 0..2 {
        assert_eq!(wire.message().await.payload, r#"{"subscription_name":"orders"}"#);
    }
    wire.sync().await;
}

#[tokio::test]
async fn an_alias_does_not_bypass_a_denial() {
    let (server, _) = with_policy(Policy::closed()).await;
    let mut wire = client_with_token(&server, &token(1)).await;
    // An alias of `system_alerts:warning`: a permission for the alias also covers the topic itself.
    wire.carry_out("PUB alerts.system_alerts.warning 0\r\n\r\n").await;
    wire.send("PUB alerts.system_alerts.critical 0\r\n\r\n").await;
    wire.expect("-ERR 'Permissions Violation for Publish to \"alerts.system_alerts.critical\"'")
        .await;
}

#[tokio::test]
async fn a_session_ends_with_its_token() {
    let (server, access) = with_policy(Policy::closed()).await;
    let mut revoked = client_with_token(&server, &token(5)).await;
    let mut stays = client_with_token(&server, &token(6)).await;
    let short = token_with(grant(), 7, Timestamp::now(), Duration::from_secs(1));
    let mut expires = client_with_token(&server, &short).await;
    access.set_revoked(Revoked::parse(&TokenId::new([5; 8]).to_string()).0);
    revoked.expect_end("-ERR 'User Authentication Revoked'").await;
    expires
        .expect_end("-ERR 'User Authentication Expired: Stale Connection'")
        .await;
    stays.sync().await;
}

#[tokio::test]
async fn the_limits_of_a_principal_are_enforced() {
    let mut limits = Limits::default();
    (limits.connections, limits.subscriptions, limits.payload_bytes) = (2, 1, 10);
    let (server, _) = with_policy(Policy::closed().with_limits(limits)).await;
    let mut wire = client_with_token(&server, &token(1)).await;
    wire.send("SUB orders.a 1\r\nSUB orders.b 2\r\n").await;
    let refused = "too many subscriptions: a principal may have 1";
    wire.expect(&format!(
        "-ERR 'Permissions Violation for Subscription to \"orders.b\": {refused}'"
    ))
    .await;
    wire.carry_out("UNSUB 1\r\nSUB orders.b 2\r\n").await;
    let _second = client_with_token(&server, &token(1)).await;
    let mut third = Wire::connect(server.addr).await;
    third
        .send(&format!(
            "CONNECT {{\"verbose\":false,\"auth_token\":\"{}\"}}\r\n",
            token(1)
        ))
        .await;
    third
        .expect_end("-ERR 'Maximum Connections Exceeded: limits.connections is 2'")
        .await;
    assert_eq!(wire.info["max_payload"], 10);
    wire.send("PUB orders.b 11\r\n01234567890\r\n").await;
    wire.expect_end("-ERR 'Maximum Payload Violation: max_payload is 10'")
        .await;
}

/// Client libraries take nothing but `PONG` as the first answer.
#[tokio::test]
async fn the_limits_of_a_principal_follow_the_first_pong() {
    let limits = LimitsOverride {
        payload_bytes: Some(77),
        ..LimitsOverride::default()
    };
    let own = Principal::new("web", Grant::default()).with_limits(limits);
    let (server, _) = with_policy(Policy::closed().with_principal(own)).await;
    let mut wire = Wire::connect(server.addr).await;
    // The token alone takes more than other lines may have.
    let padding = "x".repeat(8000);
    wire.send(&format!(
        "CONNECT {{\"verbose\":false,\"protocol\":1,\"auth_token\":\"{}\",\"jwt\":\"{padding}\"}}\r\nPING\r\n",
        token(1)
    ))
    .await;
    wire.expect("PONG").await;
    assert_eq!(wire.next_info().await["max_payload"], 77);
}

/// Permissions and denials for a topic prefix `{}`, and whether they are enough for a subject below it.
const OUTCOMES: [(&[&str], &[&str], bool); 7] = [
    (&[], &[], false),
    (&["{}:*"], &[], true),
    (&["*"], &[], true),
    (&["{}:*"], &["{}:*"], false),
    (&["{}:*"], &["*"], false),
    (&["{}:*"], &["{}:+", "{}:+:*"], false),
    (&["logging:*", "{}:another:topic"], &[], false),
];
/// Subjects and the topic prefixes that they lie below.
const SUBJECTS: [(&str, &str); 3] = [
    ("events.orders.new", "events"),
    ("health.orders.new", "health"),
    ("orders.new", "events:$nats"),
];

fn permissions_below(allow: &[&str], deny: &[&str], prefix: &str) -> [Vec<Permission>; 2] {
    let permission = |text: &&str| text.replace("{}", prefix).parse().unwrap();
    [allow, deny].map(|texts| texts.iter().map(permission).collect())
}

#[tokio::test]
async fn every_way_to_publish_checks_permissions() {
    let (server, _) = with_policy(Policy::closed()).await;
    let everything = Grant {
        allow_subscribe: permissions(&["*", "events:$nats:*"]),
        ..Grant::default()
    };
    // With this subscriber, no request is refused for lack of responders.
    let mut subscriber = client_with_grant(&server, everything.clone()).await;
    subscriber.carry_out("SUB > 1\r\n").await;
    for (subject, prefix) in SUBJECTS {
        for (allow, deny, is_enough) in OUTCOMES {
            let [allow_publish, deny_publish] = permissions_below(allow, deny, prefix);
            let grant = Grant {
                allow_publish,
                deny_publish,
                ..everything.clone()
            };
            let mut wire = client_with_grant(&server, grant).await;
            for sent in [
                format!("PUB {subject} 1\r\nx\r\n"),
                format!("PUB {subject} _INBOX.a.1 1\r\nx\r\n"),
                format!("HPUB {subject} 12 13\r\nNATS/1.0\r\n\r\nx\r\n"),
                format!("HPUB {subject} _INBOX.a.1 12 13\r\nNATS/1.0\r\n\r\nx\r\n"),
            ] {
                let instance = prefix.split(':').next().unwrap().parse().unwrap();
                let published = || server.node.counters(instance).published.value();
                let before = published();
                let what = format!("{sent:?} with {allow:?} without {deny:?}");
                wire.send(&sent).await;
                if !is_enough {
                    let error = format!("-ERR 'Permissions Violation for Publish to \"{subject}\"'");
                    assert_eq!(wire.line().await, error, "{what}");
                }
                wire.sync().await;
                assert_eq!(published() - before, u64::from(is_enough), "{what}");
            }
        }
    }
}

#[tokio::test]
async fn every_way_to_receive_checks_permissions() {
    let (server, _) = with_policy(Policy::closed()).await;
    for (subject, prefix) in SUBJECTS {
        let (parent, _) = subject.rsplit_once('.').unwrap();
        for (allow, deny, is_enough) in OUTCOMES {
            let [allow_subscribe, deny_subscribe] = permissions_below(allow, deny, prefix);
            let grant = Grant {
                allow_subscribe,
                deny_subscribe,
                allow_publish: permissions(&["*", "events:$nats:*"]),
                ..Grant::default()
            };
            let mut wire = client_with_grant(&server, grant).await;
            let ways = [subject.to_owned(), format!("{parent}.*"), format!("{parent}.>")];
            for (sid, way) in ways
                .iter()
                .flat_map(|way| [way.clone(), format!("{way} workers")])
                .enumerate()
            {
                let what = format!("SUB {way} with {allow:?} without {deny:?}");
                wire.send(&format!("SUB {way} {sid}\r\n")).await;
                if !is_enough {
                    let error = wire.line().await;
                    assert!(
                        error.starts_with("-ERR 'Permissions Violation for Subscription to"),
                        "{what}: {error}"
                    );
                }
                wire.sync().await;
                wire.send(&format!("PUB {subject} 1\r\nx\r\n")).await;
                if is_enough {
                    let message = wire.message().await;
                    assert!(
                        message.line.ends_with(&format!(" {subject} {sid}")),
                        "{what}: {message:?}"
                    );
                }
                // Nothing else is delivered: the next line is the answer to a ping.
                wire.carry_out(&format!("UNSUB {sid}\r\n")).await;
            }
        }
    }
}
