//! Planned work in a fleet with two on-call services: `duty` takes all alerts, and `team` those on the hosts of the database.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether::Config;
use bellwether::alerts::{AlertView, Level, NewSilence, Selector, Silences};
use bellwether_full_stack::rng::Rng;
use bellwether_lock::Mutex;
use bellwether_outside::rules::Endpoint;
use bellwether_outside::{Endpoints, Settings};
use serde_json::json;
use tokio::time::sleep;

use crate::fleet::hosts::{Fleet, id, seed};
use crate::hours::pager::{Pager, Uplink};

pub(crate) const MINUTE: Duration = Duration::from_mins(1);
pub(crate) const HOSTS: [usize; 4] = [1, 2, 3, 4];
const SERVICES: [&str; 2] = ["shop", "cache"];
const SHOP: &str = "service_health_failure:shop";

fn role(host: usize) -> &'static str {
    if host <= 2 { "web" } else { "db" }
}

fn select() -> Selector {
    Selector::default()
}

pub(crate) struct Site {
    pub(crate) fleet: Fleet,
    /// `duty`, to which the hosts 1 and 3 can send, and `team`, to which the others can.
    pagers: [Arc<Mutex<Pager>>; 2],
    endpoints: BTreeMap<usize, (Endpoints, Uplink)>,
    /// Applies from the next start of a host.
    pub(crate) route_of_duty: Option<Selector>,
}

pub(crate) fn play(story: impl AsyncFnOnce(&mut Site)) {
    play_in(HOSTS.map(|_| ""), story);
}

fn play_in(zones: [&'static str; 4], story: impl AsyncFnOnce(&mut Site)) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap()
        .block_on(async {
            let mut site = Site {
                fleet: Fleet::plan(&zones),
                pagers: Default::default(),
                endpoints: BTreeMap::new(),
                route_of_duty: None,
            };
            site.start(&HOSTS).await;
            site.report("shop", &HOSTS, "healthy").await;
            story(&mut site).await;
        });
}

/// Each step ends with a minute in which the mesh notices it.
impl Site {
    pub(crate) async fn start(&mut self, hosts: &[usize]) {
        for &host in hosts {
            self.fleet.host(host).gossip_interval = Some(Duration::from_secs(1));
            self.fleet.start(host).await;
            let mut plain = Config::new(id(host));
            let reports = &mut plain.integration;
            (reports.enabled, reports.report_health, reports.report_metrics) = (true, false, false);
            let mut config = plain.clone();
            config.integration.alerting.escalate_after = 5 * MINUTE;
            config.integration.tags.insert("role".to_owned(), role(host).to_owned());
            self.fleet.node(host).take_over(&plain, &config);
            let fields = json!({"kind": "pagerduty", "url": "http://pager.test", "secrets": ["key"]});
            let mut endpoint = Endpoint::from_fields(None, fields.as_object().unwrap().clone()).unwrap();
            let (mut settings, pager) = (Settings::default(), (host - 1) % 2);
            let routes = [
                self.route_of_duty.clone().unwrap_or_default(),
                select().tag("role", "db"),
            ];
            endpoint.services.clone_from(&routes[pager].services);
            endpoint.tags.clone_from(&routes[pager].tags);
            settings
                .endpoints
                .insert(["duty", "team"][pager].parse().unwrap(), endpoint);
            let uplink = Uplink {
                pager: self.pagers[pager].clone(),
                host,
                is_dead: Arc::default(),
            };
            let endpoints = Endpoints::start_on(self.fleet.node(host), settings, Arc::new(uplink.clone()));
            self.endpoints.insert(host, (endpoints, uplink));
        }
        sleep(MINUTE).await;
    }

    pub(crate) async fn kill(&mut self, hosts: &[usize]) {
        hosts
            .iter()
            .for_each(|host| self.endpoints[host].1.is_dead.store(true, Ordering::Relaxed));
        self.fleet.lose_power(hosts).await;
        for host in hosts {
            self.endpoints.remove(host).unwrap().0.stop().await;
        }
        sleep(MINUTE).await;
    }

    async fn report(&self, service: &str, hosts: &[usize], status: &str) {
        for host in hosts {
            let program = self.fleet.node(*host).integration();
            program.broadcast_health_update(service, status, json!({})).unwrap();
        }
        sleep(MINUTE).await;
    }

    async fn end(&self, at: usize, silence: &str) {
        self.silences(at).end(silence, "bob").await.unwrap();
        sleep(MINUTE).await;
    }

    /// Returns its id at once.
    async fn silence(&self, at: usize, select: Selector, minutes: u32) -> String {
        let new = NewSilence::new(select, minutes * MINUTE, "planned work");
        self.silences(at).add(new, "ann").await.unwrap().silence.id
    }

    fn silences(&self, at: usize) -> Silences {
        self.fleet.node(at).alerts().silences()
    }

    pub(crate) fn alert(&self, key: &str) -> AlertView {
        self.fleet.node(self.fleet.running()[0]).alerts().one(key).unwrap()
    }

    /// For `duty` and `team`: how often an alert has called, and whether it has an open incident.
    pub(crate) fn told(&self, key: &str) -> [(usize, bool); 2] {
        self.pagers.each_ref().map(|pager| {
            let pager = pager.lock();
            (pager.pages.get(key).copied().unwrap_or(0), pager.open().contains(key))
        })
    }
}

pub(crate) const NEVER: (usize, bool) = (0, false);
pub(crate) const CALLED: (usize, bool) = (1, true);
pub(crate) const CLOSED: (usize, bool) = (1, false);

#[test]
fn a_planned_silence_outlasts_a_blackout_and_what_still_fails_pages_at_its_end() {
    play(async |site| {
        let planned = NewSilence::new(select().tag("role", "web"), 14 * MINUTE, "new kernel");
        let planned = planned.starting_at(site.fleet.node(1).internals().timestamp().after(3 * MINUTE));
        site.silences(1).add(planned, "ann").await.unwrap();
        site.kill(&HOSTS).await;
        site.start(&HOSTS).await;
        site.report("cache", &[1], "unhealthy").await;
        assert_eq!(site.told("service_health_failure:cache"), [CALLED, NEVER]);
        site.report("cache", &[1], "healthy").await;
        assert_eq!(site.told("service_health_failure:cache"), [CLOSED, NEVER]);

        site.report("shop", &[1, 2], "unhealthy").await;
        site.report("shop", &[1], "healthy").await;
        sleep(10 * MINUTE).await;
        assert_eq!((site.told(SHOP), site.alert(SHOP).level), ([NEVER; 2], Level::Level1));
        sleep(MINUTE + MINUTE / 6).await;
        assert_eq!(site.told(SHOP), [CALLED, NEVER]);
        sleep(4 * MINUTE).await;
        assert_eq!(site.alert(SHOP).level, Level::Level1);
        sleep(MINUTE).await;
        assert_eq!(site.alert(SHOP).level, Level::Level2);
    });
}

#[test]
fn a_lost_host_is_silenced_and_routed_by_its_tags() {
    play(async |site| {
        site.silence(1, select().service("shop"), 60).await;
        let silence = site.silence(3, select().tag("role", "db"), 60).await;
        site.kill(&[3]).await;
        let context = site.alert("node_failure:n3").context;
        assert_eq!(
            json!([context["tags"], context["services"]]),
            json!([{"role": "db"}, ["shop"]])
        );
        sleep(15 * MINUTE).await;
        assert_eq!(site.told("node_failure:n3"), [NEVER; 2]);
        site.end(2, &silence).await;
        assert_eq!(site.told("node_failure:n3"), [CALLED; 2]);
        // Its disk has the silence without the end.
        site.start(&[3]).await;
        assert_eq!(site.silences(3).list(), site.silences(1).list());
        site.kill(&[4]).await;
        assert_eq!(
            [3, 4].map(|host| site.told(&format!("node_failure:n{host}"))),
            [[CLOSED; 2], [CALLED; 2]]
        );
    });
}

#[test]
fn a_sender_that_returns_obeys_a_silence_that_it_has_missed() {
    play(async |site| {
        for (away, other, service) in [(1, 3, "shop"), (3, 1, "cache")] {
            site.kill(&[away]).await;
            site.silence(other, select().service(service), 60).await;
            site.report(service, &[other], "unhealthy").await;
            site.start(&[away]).await;
            assert_eq!(site.told(&format!("service_health_failure:{service}")), [NEVER; 2]);
        }
    });
}

#[test]
fn a_silence_for_one_host_hides_neither_a_program_on_another_nor_the_loss_of_all_others() {
    play(async |site| {
        site.silence(1, select().host("n1"), 60).await;
        for (host, expected) in [(1, NEVER), (2, CALLED)] {
            let program = site.fleet.node(host).integration();
            program
                .broadcast_alert("payout", "error", "it has failed", json!({"alert_key": "payout"}))
                .unwrap();
            sleep(MINUTE / 6).await;
            assert_eq!(site.told("payout"), [expected, NEVER]);
        }
        site.kill(&[2, 3, 4]).await;
        assert_eq!(site.told("node_failure:n1"), [CALLED, NEVER]);
    });
}

/// After each step, a service has called if and only if it fails on a host that is routed and not silenced, and had no incident.
#[test]
fn services_fail_at_random_while_silences_come_and_go() {
    play(async |site| {
        let (mut rng, mut failing) = (Rng::new(seed()), BTreeSet::new());
        let mut silences: Vec<(String, Vec<&str>, Vec<usize>)> = Vec::new();
        let keys = SERVICES.map(|service| format!("service_health_failure:{service}"));
        let steps = std::env::var("FLEET_HOURS").map_or(20, |hours| 30 * hours.parse::<usize>().unwrap());
        for _ in 0..steps {
            let before = keys.each_ref().map(|key| site.told(key));
            let (service, host) = (*rng.pick(&SERVICES), *rng.pick(&HOSTS));
            let step = *rng.pick(&[
                "fail", "fail", "repair", "repair", "silence", "silence", "end", "blackout",
            ]);
            println!("{step} {service} {host}");
            match step {
                "fail" => {
                    failing.insert((service, host));
                    site.report(service, &[host], "unhealthy").await;
                }
                "repair" => {
                    failing.retain(|(broken, _)| *broken != service);
                    site.report(service, &HOSTS, "healthy").await;
                    // A service that has failed often must work for up to 15 minutes.
                    for _ in 0..15 {
                        if site
                            .fleet
                            .node(1)
                            .alerts()
                            .is_raised(&format!("service_health_failure:{service}"))
                        {
                            sleep(MINUTE).await;
                        }
                    }
                }
                "silence" if silences.len() < 2 => {
                    let of_role = Vec::from_iter(HOSTS.into_iter().filter(|other| role(*other) == role(host)));
                    let choices = [
                        (select().service(service), vec![service], HOSTS.to_vec()),
                        (select().host(id(host).as_str()), SERVICES.to_vec(), vec![host]),
                        (
                            select().service(service).tag("role", role(host)),
                            vec![service],
                            of_role,
                        ),
                    ];
                    let (select, services, hosts) = rng.pick(&choices).clone();
                    silences.push((site.silence(host, select, 1_440).await, services, hosts));
                }
                "silence" | "end" if !silences.is_empty() => site.end(host, &silences.remove(0).0).await,
                _ => {
                    site.kill(&HOSTS).await;
                    site.start(&HOSTS).await;
                }
            }
            sleep(MINUTE / 4).await;
            for (index, service) in SERVICES.into_iter().enumerate() {
                for (pager, routed) in [&HOSTS[..], &HOSTS[2..]].into_iter().enumerate() {
                    let broken = Vec::from_iter(routed.iter().filter(|host| failing.contains(&(service, **host))));
                    let is_silenced = |host: &usize| {
                        silences
                            .iter()
                            .any(|(_, services, hosts)| services.contains(&service) && hosts.contains(host))
                    };
                    let (calls, was_open) = before[index][pager];
                    let must_call = !was_open && broken.iter().any(|host| !is_silenced(host));
                    let expected = (
                        calls + usize::from(must_call),
                        must_call || (was_open && !broken.is_empty()),
                    );
                    assert_eq!(
                        site.told(&keys[index])[pager],
                        expected,
                        "FLEET_SEED={}: {service} at pager {pager}, {failing:?} {silences:?}",
                        seed()
                    );
                }
            }
        }
    });
}

#[test]
fn a_lost_zone_pages_the_team_of_its_hosts_unless_all_these_are_silenced() {
    play_in(["web", "web", "db", "db"], async |site| {
        let key = "zone_unreachable:web:db";
        site.silence(1, select().host("n3"), 60).await;
        let of_all = site.silence(1, select().tag("role", "db"), 60).await;
        site.kill(&[3, 4]).await;
        assert_eq!(site.told(key), [(0, false); 2]);
        site.end(1, &of_all).await;
        assert_eq!(site.told(key), [(1, true); 2]);
        site.start(&[3, 4]).await;
        assert_eq!(site.told(key), [(1, false); 2]);
    });
}
