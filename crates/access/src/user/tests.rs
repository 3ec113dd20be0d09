use bellwether_message::KeyRing;

use super::*;
use crate::{Access, AuthenticateError, Credentials, LimitExceeded, Policy, Principal, Revoked, Role, TokenKeys};

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";
const HOUR: Duration = Duration::from_secs(3_600);
const BACKEND: [u8; 8] = [1; 8];

fn at(hours: u32) -> Timestamp {
    Timestamp::from_millis(0).after(HOUR * hours)
}

fn permissions(texts: &str) -> Vec<Permission> {
    texts.split_whitespace().map(|text| text.parse().unwrap()).collect()
}

fn keyring(secrets: &[&str]) -> KeyRing {
    KeyRing::new("lab", secrets).unwrap()
}

/// A node, and the client `shop`, whose token is valid for two hours.
fn backend(policy: Policy) -> (Access, Caller) {
    let keys = TokenKeys::new("lab", &keyring(&[OLD]));
    let grant = Grant {
        allow_publish: permissions("events:$tokens events:board:+"),
        allow_subscribe: permissions("*"),
        deny_subscribe: permissions("*/board:staff events:salaries:#"),
        ..Grant::default()
    };
    let claims = Claims::new(TokenId::new(BACKEND), "shop", grant, at(0), 2 * HOUR).unwrap();
    let token = keys.sign(claims).unwrap();
    let access = Access::new(policy, Some(keys));
    let shop = access.require_token(Some(&token), at(0)).unwrap();
    (access, shop)
}

fn make(maker: &Caller, name: &str, publish: &str, subscribe: &str, age: Duration) -> Result<String, UserTokenError> {
    let request = UserTokenRequest {
        name: name.to_owned(),
        allow_publish: permissions(publish),
        allow_subscribe: permissions(subscribe),
        age,
    };
    Ok(maker.make_user_token(request, TokenId::new([2; 8]), at(0))?.0)
}

fn ann(access: &Access, maker: &Caller) -> Caller {
    let token = make(maker, "ann", "events:board:1", "events:*", 24 * HOUR).unwrap();
    access.authenticate(Credentials::Token(&token), at(0)).unwrap()
}

#[test]
fn a_user_gets_only_what_its_maker_has_on_events() {
    let (_, shop) = backend(Policy::closed());
    for (name, publish, subscribe, age, words) in [
        ("ann", "events:board:*", "", HOUR, "cannot give"),
        ("ann", "events:orders", "events:orders", HOUR, "cannot give"),
        ("ann", "events:$tokens", "", HOUR, "not for users"),
        ("ann", "", "events:$bw:*", HOUR, "not for users"),
        ("ann", "", "logging:*", HOUR, "not for users"),
        ("ann", "", "*", HOUR, "not for users"),
        ("ann", "", &"events:chat:1 ".repeat(400), HOUR, "fewer or shorter"),
        ("ann", "", "", 25 * HOUR, "a second to a day"),
        ("ann", "", "", Duration::from_millis(999), "a second to a day"),
    ] {
        let err = make(&shop, name, publish, subscribe, age).unwrap_err().to_string();
        assert!(err.contains(words), "{name} {publish} {subscribe}: {err}");
    }
}

#[test]
fn a_user_in_a_hundred_rooms_gets_a_token() {
    let (access, shop) = backend(Policy::closed());
    let rooms = String::from_iter((1..=100).map(|room| format!("events:board:{room} ")));
    let token = make(&shop, "ann", &rooms, &rooms, HOUR).unwrap();
    let ann = access.authenticate(Credentials::Token(&token), at(0)).unwrap();
    let may_receive = |topic| ann.may_receive(Instance::Events, topic);
    assert_eq!(["board:100", "board:101"].map(may_receive), [true, false]);
}

#[test]
fn a_name_is_printable_text_that_is_one_level_of_a_permission() {
    let (access, shop) = backend(Policy::closed());
    let longest = "é".repeat(64);
    for name in [
        "auth0|5f7c",
        "ann+shop@example.org",
        "Doe, J.; \"jr\"",
        "my events",
        "#",
        "anonymous",
        &longest,
    ] {
        let request = UserTokenRequest {
            name: name.to_owned(),
            allow_publish: Vec::new(),
            allow_subscribe: vec![Permission::for_user(&format!("events:_inbox:{name}:*"), name).unwrap()],
            age: HOUR,
        };
        let (token, _) = shop.make_user_token(request, TokenId::new([2; 8]), at(0)).unwrap();
        let user = access.authenticate(Credentials::Token(&token), at(0)).unwrap();
        assert_eq!(user.user_name(), Some(name));
        let may_receive = |owner| user.may_receive(Instance::Events, &format!("_inbox:{owner}:1"));
        assert_eq!([name, "bob"].map(may_receive), [true, false]);
        assert_eq!(Principal::check_name_to_block(user.name()), Ok(()));
    }
    assert!(Permission::for_user("events:a,b", "ann").is_err());
    let too_long = format!("{longest}e");
    let unprintable = ["a\nb", "a\tb", "a\u{85}b", "a\u{202e}b", "a\u{2028}b"];
    let with_blanks = [" ann", "ann\u{a0}", "\u{feff}ann", "ann\u{200b}"];
    for name in [
        &["", "+", "*", "a*", "user:ann", "a/b", &too_long][..],
        &unprintable,
        &with_blanks,
    ]
    .concat()
    {
        let err = make(&shop, name, "", "", HOUR).unwrap_err().to_string();
        assert!(err.contains("cannot be a name of a user"), "{name:?}: {err}");
        assert!(Principal::check_name_to_block(&format!("user:{name}")).is_err());
    }
}

#[test]
fn a_user_keeps_the_denials_of_its_maker_and_gains_nothing_by_its_name_or_an_open_policy() {
    let colleague = Principal::new("ann", Role::Admin.grant());
    for policy in [Policy::open(), Policy::closed().with_principal(colleague)] {
        let (access, shop) = backend(policy);
        let ann = ann(&access, &shop);
        assert_eq!((ann.name(), ann.user_name()), ("user:ann", Some("ann")));
        let may_receive = |topic| ann.may_receive(Instance::Events, topic);
        assert_eq!(
            ["board:1", "board:staff", "salaries:bob"].map(may_receive),
            [true, false, false]
        );
        assert!(ann.may_publish(Instance::Events, "board:1").is_ok());
        assert!(ann.may_publish(Instance::Events, "board:2").is_err());
        assert!(ann.may_look().is_err() && ann.may_make_tokens().is_err());
        assert!(
            ann.may_work(Instance::Events, &Pattern::new("board:1").unwrap())
                .is_err()
        );

        let denials = Grant {
            deny_subscribe: permissions("events:board:1"),
            ..Role::Admin.grant()
        };
        access.set_policy(Policy::closed().with_principal(Principal::new("shop", denials)));
        assert!(!may_receive("board:1") && ann.may_look().is_err());
    }
}

/// A user of a node without access control, with the same permissions to publish and to subscribe.
fn user_with(allowed: &str) -> Caller {
    let (access, _) = backend(Policy::open());
    let maker = access.authenticate(Credentials::Anonymous, at(0)).unwrap();
    let token = make(&maker, "ann", allowed, allowed, HOUR).unwrap();
    access.authenticate(Credentials::Token(&token), at(0)).unwrap()
}

#[test]
fn the_wildcards_of_a_user_leave_out_the_buckets_and_replies_of_nats() {
    let topics = [
        "$nats:orders:new",
        "$nats:$KV:flags:a",
        "$nats:_INBOX:x:1",
        "a:$KV:_INBOX",
    ];
    for (allowed, expected) in [
        ("events:*", [true, false, false, true]),
        ("events:$nats:* events:+:+:flags:*", [true, false, false, false]),
        ("events:$nats:$KV:flags:*", [false, true, false, false]),
        ("events:$nats:_INBOX:x:*", [false, false, true, false]),
    ] {
        let (ann, events) = (user_with(allowed), Instance::Events);
        let may_subscribe = |topic| ann.may_subscribe(events, &Pattern::new(topic).unwrap()).is_ok();
        assert_eq!(topics.map(may_subscribe), expected, "{allowed}");
        assert_eq!(topics.map(|topic| ann.may_receive(events, topic)), expected);
        assert_eq!(topics.map(|topic| ann.may_publish(events, topic).is_ok()), expected);
    }
    let (_, shop) = backend(Policy::closed());
    assert!(topics.iter().all(|topic| shop.may_receive(Instance::Events, topic)));
}

#[test]
fn only_the_patterns_of_a_user_are_narrowed() {
    let narrow = |caller: &Caller, wanted: &str| {
        let wanted = wanted.split(' ').map(|text| Pattern::new(text).unwrap());
        let narrowed = caller.narrow(Instance::Events, wanted.collect()).ok()?;
        Some(Vec::from_iter(narrowed.iter().map(Pattern::as_str)).join(" "))
    };
    let ann = user_with("events:board:1 events:chat:* events:+:ann");
    for (wanted, expected) in [
        ("*", Some("+:ann board:1 chat:*")),
        ("board:* +:1", Some("board:1 board:ann chat:1")),
        ("chat:+", Some("chat:+")),
        ("chat:1 orders:1", None),
    ] {
        assert_eq!(narrow(&ann, wanted).as_deref(), expected, "{wanted}");
    }
    assert_eq!(narrow(&backend(Policy::closed()).1, "* +:1").as_deref(), Some("* +:1"));
}

#[test]
fn a_user_ends_with_its_maker_or_by_its_own_block() {
    use AuthenticateError::{Blocked, Expired, Invalid};
    type Change = fn(&Access);
    let changes: [(Change, u32, _); 7] = [
        (|_| {}, 1, Ok(())),
        (|_| {}, 2, Err(Expired)),
        (|access| access.block_where(|name| name == "ann"), 0, Ok(())),
        (|access| access.block_where(|name| name == "user:ann"), 0, Err(Blocked)),
        (|access| access.block_where(|name| name == "shop"), 0, Err(Blocked)),
        (|access| access.replace_keyring(&keyring(&[NEW])), 0, Err(Invalid)),
        (
            |access| assert!(access.set_revoked(Revoked::parse(&TokenId::new(BACKEND).to_string()).0)),
            0,
            Err(AuthenticateError::Revoked),
        ),
    ];
    for (change, hours, expected) in changes {
        let (access, shop) = backend(Policy::closed());
        access.replace_keyring(&keyring(&[NEW, OLD]));
        let token = make(&shop, "ann", "", "", 24 * HOUR).unwrap();
        let authenticate = |now| access.authenticate(Credentials::Token(&token), now);
        let connected = authenticate(at(0)).unwrap();
        change(&access);
        assert_eq!(connected.check(at(hours)), expected);
        assert_eq!(authenticate(at(hours)).map(drop), expected);
    }
}

#[test]
fn a_user_has_small_limits_of_its_own_and_no_reserve() {
    let (access, shop) = backend(Policy::closed());
    let ann = ann(&access, &shop);
    let sessions = Vec::from_iter(std::iter::from_fn(|| ann.open_operator_session().ok()));
    assert_eq!(sessions.len(), 16);
    assert_eq!((0..99).filter(|_| sessions[0].spend(1, HOUR).is_ok()).count(), 20);
    assert!(matches!(
        sessions[0].spend(70_000, HOUR),
        Err(LimitExceeded::Payload { .. })
    ));
    assert!(shop.open_session().unwrap().spend(70_000, HOUR).is_ok());
}

#[test]
fn a_maker_gives_other_limits_up_to_its_own_as_they_are_now() {
    let rate = |messages| LimitsOverride {
        messages_per_second: Some(messages),
        ..LimitsOverride::default()
    };
    let policy =
        |most| Policy::closed().with_principal(Principal::new("shop", Grant::default()).with_limits(rate(most)));
    let (access, shop) = backend(policy(60));
    let make = |limits| {
        let request = UserTokenRequest {
            name: "ann".to_owned(),
            allow_publish: Vec::new(),
            allow_subscribe: Vec::new(),
            age: HOUR,
        };
        shop.make_user_token_with_limits(request, limits, TokenId::new([2; 8]), at(0))
    };
    let key = "messages_per_second";
    assert_eq!(make(rate(61)), Err(UserTokenError::LimitBeyondMaker { key, own: 60 }));
    assert_eq!(make(rate(0)), Err(UserTokenError::LimitTooLow { key, least: 1 }));
    let usual = serde_json::to_value(make(LimitsOverride::default()).unwrap().1).unwrap();
    assert_eq!(usual.get("limits"), None);

    let (token, _) = make(rate(60)).unwrap();
    let ann = access.authenticate(Credentials::Token(&token), at(0)).unwrap();
    let session = ann.open_session().unwrap();
    let burst = |now| (0..99).filter(|_| session.spend(1, now).is_ok()).count();
    assert_eq!((burst(HOUR), session.limits().connections), (60, 16));
    access.set_policy(policy(30));
    assert_eq!(burst(2 * HOUR), 30);
}

#[test]
fn tokens_of_users_are_in_no_list_and_expire_without_a_report() {
    let (access, shop) = backend(Policy::closed());
    let ann = ann(&access, &shop);
    let listed = access.tokens_of_keys(at(0));
    assert_eq!(Vec::from_iter(listed.iter().map(|token| &*token.principal)), ["shop"]);
    assert_eq!(ann.check(at(3)), Err(AuthenticateError::Expired));
    assert_eq!(access.take_refusals(HOUR), []);
}
