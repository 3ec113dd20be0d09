use bellwether_message::{KeyRing, Pattern};

use super::AuthenticateError::{Changed, Expired, Invalid, Missing, NoSecret};
use super::Credentials::{Anonymous, Peer, Token};
use super::*;
use crate::claims::{Claims, TokenId};
use crate::limits::{LimitExceeded, Limits, LimitsOverride};
use crate::policy::Principal;
use crate::policy_watch::PolicyWatch;
use crate::rules::Grant;

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const NOW: Timestamp = Timestamp::from_millis(1_000_000_000);

fn keys() -> TokenKeys {
    TokenKeys::new("lab", &KeyRing::new("lab", [SECRET]).unwrap())
}

fn publishes(permission: &str) -> Grant {
    Grant {
        allow_publish: vec![permission.parse().unwrap()],
        ..Grant::default()
    }
}

fn claims(name: &str, may: Grant) -> Claims {
    Claims::new(TokenId::new([9; 8]), name, may, NOW, Duration::from_secs(60)).unwrap()
}

fn token(name: &str, may: Grant) -> String {
    keys().sign(claims(name, may)).unwrap()
}

fn name_of(access: &Access, credentials: Credentials<'_>) -> Result<String, AuthenticateError> {
    let caller = access.authenticate(credentials, NOW)?;
    Ok(caller.name().to_owned())
}

#[test]
fn without_a_policy_everything_is_permitted_and_no_token_is_verified() {
    let access = Access::open();
    for credentials in [Anonymous, Peer { uid: 1, gid: 1 }, Token("whatever")] {
        let caller = access.authenticate(credentials, NOW).unwrap();
        assert_eq!(caller.name(), ANONYMOUS);
        assert!(caller.may_publish(Instance::Security, "a").is_ok());
        let all = Pattern::new("*").unwrap();
        assert_eq!(caller.may_subscribe(Instance::Audit, &all), Ok(crate::Coverage::All));
        assert!(caller.may_receive(Instance::Audit, "$bw:a"));
        assert!(caller.may_look().is_ok() && caller.may_administer().is_ok());
        assert!(caller.check(NOW).is_ok());
    }
}

#[test]
fn a_policy_serves_only_known_principals() {
    let policy = Policy::closed()
        .with_principal(Principal::new("user", publishes("metrics:*")).with_uid(7))
        .with_principal(Principal::new("group", publishes("events:*")).with_gid(7));
    let access = Access::new(policy.clone(), Some(keys()));
    assert_eq!(name_of(&access, Anonymous), Err(Missing));
    assert_eq!(name_of(&access, Peer { uid: 7, gid: 7 }), Ok("user".into()));
    assert_eq!(name_of(&access, Peer { uid: 8, gid: 7 }), Ok("group".into()));
    let unknown_peer = Peer { uid: 8, gid: 8 };
    assert_eq!(name_of(&access, unknown_peer), Err(Missing));

    let with_anonymous = Access::new(policy.with_anonymous(publishes("health:*")), None);
    assert_eq!(name_of(&with_anonymous, unknown_peer), Ok(ANONYMOUS.into()));
    let caller = with_anonymous.authenticate(Anonymous, NOW).unwrap();
    assert!(caller.may_publish(Instance::Health, "a").is_ok());
    let denied = caller.may_publish(Instance::Metrics, "a").unwrap_err();
    assert_eq!(denied.to_string(), "`anonymous` may not publish to metrics/a");
}

#[test]
fn a_token_adds_its_permissions_to_those_of_the_principal() {
    let mut named = publishes("events:*");
    named.deny_publish = vec!["metrics:secret".parse().unwrap()];
    let policy = Policy::closed().with_principal(Principal::new("web", named));
    let access = Access::new(policy, Some(keys()));
    let authenticate = |name| {
        let token = token(name, publishes("metrics:*"));
        access.authenticate(Token(&token), NOW).unwrap()
    };
    for _ in 0..2 {
        // The second time from the cache.
        let web = authenticate("web");
        assert_eq!(web.name(), "web");
        assert!(web.may_publish(Instance::Metrics, "cpu").is_ok());
        assert!(web.may_publish(Instance::Events, "orders").is_ok());
        assert!(web.may_publish(Instance::Metrics, "secret").is_err());
        assert!(web.may_publish(Instance::Audit, "a").is_err());
    }
    let other = authenticate("other");
    assert!(other.may_publish(Instance::Metrics, "secret").is_ok());
    assert!(other.may_publish(Instance::Events, "orders").is_err());
}

#[test]
fn tokens_are_verified_with_the_cluster_secret() {
    let token = token("web", Grant::default());
    let without = Access::new(Policy::closed(), None);
    assert_eq!(name_of(&without, Token(&token)), Err(NoSecret));
    let elsewhere = TokenKeys::new("lab", &KeyRing::new("lab", [SECRET.to_uppercase()]).unwrap());
    let elsewhere = Access::new(Policy::closed(), Some(elsewhere));
    assert_eq!(name_of(&elsewhere, Token(&token)), Err(Invalid));
    let here = Access::new(Policy::closed().with_anonymous(Grant::default()), Some(keys()));
    for bad in ["", "bwt1_", &token[1..], &token[..token.len() - 1]] {
        // A client with a bad token is not served as anonymous either.
        assert_eq!(name_of(&here, Token(bad)), Err(Invalid), "{bad}");
    }
    assert_eq!(name_of(&here, Token(&token)), Ok("web".into()));
}

#[test]
fn a_token_is_valid_while_its_key_is_in_the_keyring() {
    let new = "fedcba9876543210fedcba9876543210";
    let keyring = |secrets: &[&str]| KeyRing::new("lab", secrets).unwrap();
    let access = Access::new(Policy::closed(), Some(keys()));
    let old = token("old", publishes("metrics:*"));
    let new_keys = keys().with_keyring(&keyring(&[new]));
    let later = new_keys.sign(claims("new", Grant::default())).unwrap();
    assert_eq!(name_of(&access, Token(&later)), Err(Invalid));
    let caller = access.authenticate(Token(&old), NOW).unwrap();
    access.replace_keyring(&keyring(&[new, SECRET]));
    assert_eq!(caller.check(NOW), Ok(()));
    assert!(caller.may_publish(Instance::Metrics, "a").is_ok());
    assert_eq!(name_of(&access, Token(&old)), Ok("old".into()));
    assert_eq!(name_of(&access, Token(&later)), Ok("new".into()));
    access.replace_keyring(&keyring(&[new]));
    assert_eq!(caller.check(NOW), Err(Invalid), "open sessions are checked, too");
    assert!(caller.may_publish(Instance::Metrics, "a").is_err());
    assert_eq!(name_of(&access, Token(&old)), Err(Invalid), "though it was cached");
    assert_eq!(name_of(&access, Token(&later)), Ok("new".into()));
    // A node that was started without a secret does not get keys later.
    let without = Access::new(Policy::closed(), None);
    without.replace_keyring(&keyring(&[new]));
    assert_eq!(name_of(&without, Token(&later)), Err(NoSecret));
}

#[test]
fn expiry_and_revocation_end_open_sessions() {
    let access = Access::new(Policy::closed(), Some(keys()));
    let token = token("web", Grant::default());
    let caller = access.authenticate(Token(&token), NOW).unwrap();
    assert_eq!(caller.check(NOW), Ok(()));

    let later = Timestamp::from_millis(NOW.as_millis() + 60_000);
    assert_eq!(caller.check(later), Err(Expired));
    let late = access.authenticate(Token(&token), later).map(drop);
    assert_eq!(late, Err(Expired));
    let reports = access.take_refusals(Duration::ZERO);
    let refused: Vec<_> = reports
        .iter()
        .map(|of| (of.refusal, &*of.principal, of.total))
        .collect();
    assert_eq!(refused, [(Refusal::ExpiredToken, "web", 2)]);

    access.set_revoked(Revoked::parse(&TokenId::new([9; 8]).to_string()).0);
    assert_eq!(caller.check(NOW), Err(AuthenticateError::Revoked));
    assert_eq!(name_of(&access, Token(&token)), Err(AuthenticateError::Revoked));

    access.add_revoked(Revoked::parse("fedcba9876543210").0);
    assert_eq!(caller.check(NOW), Err(AuthenticateError::Revoked));
    access.set_revoked(Revoked::default());
    assert_eq!(caller.check(NOW), Ok(()));
}

#[test]
fn open_sessions_follow_a_replaced_policy() {
    let may = |permission: &str| {
        Policy::closed()
            .with_principal(Principal::new("user", publishes(permission)).with_uid(7))
            .with_principal(Principal::new("web", publishes(permission)))
    };
    let access = Access::new(may("metrics:*"), Some(keys()));
    let user = access.authenticate(Peer { uid: 7, gid: 7 }, NOW).unwrap();
    let text = token("web", publishes("audit:*"));
    let web = access.authenticate(Token(&text), NOW).unwrap();
    let publishes_to = |instance| [&user, &web].map(|caller| caller.may_publish(instance, "a").is_ok());
    assert_eq!(publishes_to(Instance::Metrics), [true, true]);
    assert_eq!(publishes_to(Instance::Audit), [false, true]);

    access.set_policy(may("events:*"));
    assert_eq!(publishes_to(Instance::Metrics), [false, false]);
    assert_eq!(publishes_to(Instance::Events), [true, true]);
    assert_eq!(publishes_to(Instance::Audit), [false, true], "by the token itself");
    assert!(!user.may_receive(Instance::Events, "a"));
    assert_eq!([user.check(NOW), web.check(NOW)], [Ok(()), Ok(())]);
    let again = access.authenticate(Token(&text), NOW).unwrap();
    assert!(again.may_publish(Instance::Metrics, "a").is_err());

    // No principal has this user any more.
    access.set_policy(Policy::closed());
    assert_eq!(user.check(NOW), Err(Missing));
    assert!(user.may_publish(Instance::Events, "a").is_err());
    let full = LimitExceeded::Connections { limit: 0 };
    assert_eq!(user.open_session().unwrap_err(), full);
    assert_eq!(publishes_to(Instance::Audit), [false, true]);

    // Now another principal has it.
    access.set_policy(Policy::closed().with_principal(Principal::new("other", publishes("events:*")).with_uid(7)));
    assert_eq!(user.check(NOW), Err(Changed));
    assert!(user.may_publish(Instance::Events, "a").is_err());

    access.set_policy(Policy::open());
    assert_eq!([user.check(NOW), web.check(NOW)], [Ok(()), Ok(())]);
    assert_eq!(publishes_to(Instance::Security), [true, true]);
}

#[test]
fn a_subscription_ends_once_no_topic_of_it_is_permitted() {
    let may = |texts: &[&str]| {
        let allow_subscribe = texts.iter().map(|text| text.parse().unwrap()).collect();
        Policy::closed().with_anonymous(Grant {
            allow_subscribe,
            ..Grant::default()
        })
    };
    let access = Access::new(may(&["events:a:*", "events:b"]), None);
    let caller = access.authenticate(Anonymous, NOW).unwrap();
    let mut watch = PolicyWatch::default();
    assert_eq!([watch.has_changed(&caller), watch.has_changed(&caller)], [true, false]);
    let patterns = |texts: &[&str]| texts.iter().map(|text| Pattern::new(text).unwrap()).collect::<Vec<_>>();
    let may_stay = |texts: &[&str]| caller.may_stay_subscribed(Instance::Events, &patterns(texts)).is_ok();
    assert!(may_stay(&["a:*"]) && may_stay(&["c", "b"]) && may_stay(&["$queue:w:a:*"]));
    assert!(!may_stay(&["c", "d"]));

    access.set_policy(may(&["events:a:x"]));
    assert_eq!([watch.has_changed(&caller), watch.has_changed(&caller)], [true, false]);
    // Some of it is still permitted.
    assert!(may_stay(&["a:*"]) && may_stay(&["$queue:w:a:*"]));
    assert!(!may_stay(&["b"]) && !may_stay(&["$queue:w:b"]));
    watch.reset();
    assert!(watch.has_changed(&caller));
}

#[test]
fn sessions_of_an_open_node_must_authenticate_once_a_policy_requires_it() {
    let access = Access::new(Policy::open(), Some(keys()));
    let text = token("web", publishes("metrics:*"));
    let open = |credentials| access.authenticate(credentials, NOW).unwrap();
    let anonymous = open(Anonymous);
    let peer = open(Peer { uid: 7, gid: 7 });
    let web = open(Token(&text));
    let session = anonymous.open_session().unwrap();
    assert_eq!(session.spend(100, Duration::ZERO), Ok(()));

    let limits = Limits {
        payload_bytes: 10,
        ..Limits::default()
    };
    let policy = Policy::closed().with_anonymous(publishes("health:*"));
    access.set_policy(policy.with_limits(limits));
    assert_eq!(anonymous.check(NOW), Ok(()));
    assert!(anonymous.may_publish(Instance::Health, "a").is_ok());
    assert!(anonymous.may_publish(Instance::Metrics, "a").is_err());
    let large = LimitExceeded::Payload { bytes: 100, limit: 10 };
    assert_eq!(session.spend(100, Duration::ZERO), Err(large));
    assert_eq!(peer.check(NOW), Ok(()), "still anonymous");
    assert_eq!(web.check(NOW), Err(Changed));

    access.set_policy(Policy::closed().with_principal(Principal::new("user", Grant::default()).with_uid(7)));
    assert_eq!(anonymous.check(NOW), Err(Missing));
    assert_eq!(peer.check(NOW), Err(Changed));
}

#[test]
fn the_sessions_of_a_principal_share_its_limits() {
    let limits = LimitsOverride {
        connections: Some(2),
        subscriptions: Some(1),
        messages_per_second: Some(2),
        payload_bytes: Some(10),
        ..LimitsOverride::default()
    };
    let principal = Principal::new("web", publishes("metrics:*"))
        .with_uid(1)
        .with_limits(limits);
    let access = Access::new(Policy::closed().with_principal(principal), None);
    let web = || access.authenticate(Peer { uid: 1, gid: 0 }, NOW).unwrap();

    let first = web().open_session().unwrap();
    let second = web().open_session().unwrap();
    let third = web().open_session().unwrap_err();
    assert_eq!(third, LimitExceeded::Connections { limit: 2 });
    let operator = web().open_operator_session().unwrap();
    assert_eq!(access.open_sessions(), 3);
    drop(operator);

    let permit = first.permit_subscription().unwrap();
    let refused = second.permit_subscription().unwrap_err();
    assert_eq!(refused, LimitExceeded::Subscriptions { limit: 1 });
    drop(permit);
    let _permit = second.permit_subscription().unwrap();

    let large = Err(LimitExceeded::Payload { bytes: 11, limit: 10 });
    assert_eq!(first.spend(11, Duration::ZERO), large);
    assert_eq!(first.spend(10, Duration::ZERO), Ok(()));
    assert_eq!(second.spend(10, Duration::ZERO), Ok(()));
    let fast = Err(LimitExceeded::Rate {
        limit: 2,
        unit: "messages",
        retry_in: Duration::from_millis(500),
    });
    assert_eq!(first.spend(10, Duration::ZERO), fast);
    drop((first, second));
    // A new connection does not reset the rate.
    let next = web().open_session().unwrap();
    assert!(next.spend(10, Duration::from_millis(499)).is_err());
    assert_eq!(next.spend(10, Duration::from_millis(500)), Ok(()));
}

#[test]
fn a_client_is_described_by_what_it_gives() {
    let access = Access::new(Policy::closed(), Some(keys()));
    let token = token("web", Grant::default());
    let described = |program: &str, session: &str| {
        let opened = access.authenticate(Token(&token), NOW).unwrap().open_session().unwrap();
        assert_eq!(opened.client(), None);
        opened.identify("10.0.0.7:4000", program, session);
        opened.identify("10.0.0.8:4000", "another", "");
        opened.client().unwrap().to_string()
    };
    assert_eq!(described("", ""), "a client of web at 10.0.0.7:4000");
    assert_eq!(
        described("curl/8.5.0", "main/billing"),
        "curl/8.5.0 of web at 10.0.0.7:4000, session main/billing"
    );
    assert_eq!(described("a\u{1b}[2J", ""), "a [2J of web at 10.0.0.7:4000");
    assert_eq!(described(&"x".repeat(4_000), "").matches('x').count(), 128);
}

#[test]
fn each_refusal_is_counted_under_its_own_reason() {
    let limits = LimitsOverride {
        connections: Some(1),
        subscriptions: Some(0),
        messages_per_second: Some(1),
        payload_bytes: Some(0),
        ..LimitsOverride::default()
    };
    let web = Principal::new("web", Grant::default()).with_uid(1).with_limits(limits);
    let policy = Policy::closed().with_principal(web);
    let access = Access::new(policy, Some(keys()));
    let reported = |s| {
        let reports = access.take_refusals(Duration::from_secs(s));
        let names: Vec<&str> = reports.iter().map(|report| report.refusal.name()).collect();
        names.join(" ")
    };
    let web = access.authenticate(Peer { uid: 1, gid: 1 }, NOW).unwrap();
    let all = Pattern::new("*").unwrap();
    assert_eq!(reported(0), "");

    let _ = access.authenticate(Anonymous, NOW);
    let _ = access.authenticate(Token("x"), NOW);
    let _ = web.may_publish(Instance::Events, "a");
    let _ = web.may_subscribe(Instance::Events, &all);
    let _ = web.may_receive(Instance::Events, "a");
    let _ = web.may_look();
    let _ = web.may_administer();
    let session = web.open_session().unwrap();
    let _ = web.open_session();
    let _ = session.permit_subscription();
    let _ = session.spend(1, Duration::ZERO);
    let _ = session.spend(0, Duration::ZERO);
    let _ = session.spend(0, Duration::ZERO);
    let expected = "unauthenticated invalid_token publish_denied subscribe_denied look_denied administer_denied \
                    too_many_connections too_many_subscriptions too_fast too_large";
    assert_eq!(reported(100), expected, "a withheld delivery is not a refusal");
}

#[test]
fn debug_output_contains_no_secret() {
    let access = Access::new(Policy::closed(), Some(keys()));
    let token = token("web", Grant::default());
    let caller = access.authenticate(Token(&token), NOW).unwrap();
    let debug_output = format!("{access:?} {caller:?}");
    let tag = token.rsplit('.').next().unwrap();
    assert!(!debug_output.contains(SECRET) && !debug_output.contains(tag));
}
