use std::time::Duration;

use bellwether_message::{KeyRing, Timestamp};

use super::*;
use crate::{Access, AuthenticateError, Caller, Claims, Policy, Revoked, Role, TokenId, TokenKeys};

const HOUR: Duration = Duration::from_secs(3_600);
const TOKEN: [u8; 8] = [1; 8];

fn at(hours: u32) -> Timestamp {
    Timestamp::from_millis(0).after(HOUR * hours)
}

fn keys() -> TokenKeys {
    TokenKeys::new(
        "lab",
        &KeyRing::new("lab", ["0123456789abcdef0123456789abcdef"]).unwrap(),
    )
}

fn policy(trusted: &[&str]) -> Policy {
    Policy::open().with_accounts(AccountPolicy {
        trusted: trusted.iter().map(|entry| (*entry).to_owned()).collect(),
        ..AccountPolicy::default()
    })
}

fn token(grant: Grant) -> String {
    keys()
        .sign(Claims::new(TokenId::new(TOKEN), "ann", grant, at(0), HOUR).unwrap())
        .unwrap()
}

/// The account `web`, with the uid 1000.
fn web(group: &str) -> LocalClient {
    let account = LocalAccount::new(1000, Some("web".to_owned()), &["web".to_owned(), group.to_owned()]);
    LocalClient {
        account: Some(Arc::new(account)),
        is_forwarded: false,
    }
}

fn rights(caller: &Caller) -> String {
    let all = [
        ("events", caller.may_receive(Instance::Events, "orders")),
        ("define", caller.has_define_permission()),
        ("logs", caller.may_receive(Instance::Logging, "journal:a")),
        ("filter", caller.has_topic_permission(Instance::Logging, "log_filters")),
        ("silence", caller.has_silence_permission()),
        ("administer", caller.has_administer_permission()),
    ];
    Vec::from_iter(all.into_iter().filter_map(|(right, has)| has.then_some(right))).join(" ")
}

const ORDINARY: &str = "events define";
const ALL: &str = "events define logs filter silence administer";

#[test]
fn groups_and_the_list_of_trusted_accounts_give_rights() {
    for (client, trusted, expected) in [
        (web("users"), "deploy", ORDINARY),
        (web("users"), "users", ORDINARY),
        (web("adm"), "deploy", "events define logs"),
        (web("systemd-journal"), "deploy", "events define logs"),
        (web("sudo"), "deploy", ALL),
        (web("wheel"), "deploy", ALL),
        (web("bellwether"), "deploy", ALL),
        (web("users"), "web", ALL),
        (web("users"), "1000", ALL),
        (web("users"), "*", ALL),
        (LocalClient::default(), "0", ORDINARY),
        (LocalClient::default(), "?", ORDINARY),
        (LocalClient::default(), "*", ALL),
    ] {
        let access = Access::new(policy(&[trusted]), None);
        let caller = access.authenticate_local(client.clone(), None, at(0)).unwrap();
        assert_eq!(rights(&caller), expected, "{client:?}, {trusted}");
        assert_eq!(caller.name(), "anonymous");
    }
}

#[test]
fn a_valid_token_adds_its_rights_and_any_other_is_ignored() {
    let access = Access::new(policy(&[]), Some(keys()));
    let with = |token: &str, hours| access.authenticate_local(web("users"), Some(token), at(hours)).unwrap();
    let operator = token(Role::Operator.grant());
    let caller = with(&operator, 0);
    assert_eq!(rights(&caller), "events define logs silence");
    assert_eq!(rights(&with(&token(Role::Admin.grant()), 0)), ALL);
    assert_eq!(caller.check(at(2)), Err(AuthenticateError::Expired));
    assert_eq!(rights(&with(&operator, 2)), ORDINARY);
    assert_eq!(rights(&with("password of a proxy", 0)), ORDINARY);

    access.block_where(|name| name == "ann");
    assert_eq!(caller.check(at(0)), Err(AuthenticateError::Blocked));
    assert_eq!(rights(&with(&operator, 0)), ORDINARY);
    access.block_where(|_| false);
    access.set_revoked(Revoked::from_iter([TokenId::new(TOKEN)]));
    assert_eq!(caller.check(at(0)), Err(AuthenticateError::Revoked));
    assert_eq!(rights(&with(&operator, 0)), ORDINARY);
    let of_administrator = access.authenticate_local(web("sudo"), Some(&operator), at(0)).unwrap();
    assert_eq!(of_administrator.check(at(2)), Ok(()));
}

#[test]
fn the_denials_of_a_token_limit_only_what_it_adds() {
    let access = Access::new(policy(&[]), Some(keys()));
    let token = token(Grant {
        deny_subscribe: vec!["*/secret".parse().unwrap()],
        ..Role::Viewer.grant()
    });
    for (group, reads_secret_logs) in [("users", false), ("adm", true)] {
        let caller = access.authenticate_local(web(group), Some(&token), at(0)).unwrap();
        assert!(caller.may_receive(Instance::Events, "secret") && caller.may_receive(Instance::Logging, "other"));
        assert_eq!(caller.may_receive(Instance::Logging, "secret"), reads_secret_logs);
    }
}

#[test]
fn a_reload_applies_to_open_connections() {
    let access = Access::new(Policy::open(), Some(keys()));
    let caller = access.authenticate_local(web("users"), None, at(0)).unwrap();
    let forwarded = LocalClient {
        is_forwarded: true,
        ..web("sudo")
    };
    let visitor = access.authenticate_local(forwarded, None, at(0)).unwrap();
    access.set_policy(policy(&[]));
    assert_eq!(rights(&caller), ORDINARY);
    assert_eq!(visitor.check(at(0)), Err(AuthenticateError::Changed));
    access.set_policy(policy(&["web"]));
    assert_eq!(rights(&caller), ALL);
    access.set_policy(Policy::closed());
    assert_eq!(caller.check(at(0)), Err(AuthenticateError::Missing));
}

#[test]
fn a_refusal_names_the_account_and_the_step() {
    let access = Access::new(policy(&[]), None);
    let caller = access.authenticate_local(web("users"), None, at(0)).unwrap();
    assert_eq!(
        caller.may_administer().unwrap_err().to_string(),
        "the account `web` may not administer; use sudo, or add the account to `trusted_accounts` in the node's configuration"
    );
    assert_eq!(
        caller.exclusion_from(Instance::Logging).unwrap().to_string(),
        "the account `web` may not receive anything on logging; use sudo, or add the account to the group `systemd-journal` or to `trusted_accounts`"
    );
    let unknown = access.authenticate_local(LocalClient::default(), None, at(0)).unwrap();
    let refusal = unknown.may_administer().unwrap_err().to_string();
    assert!(
        refusal.starts_with("a client whose account the node cannot see"),
        "{refusal}"
    );
}
