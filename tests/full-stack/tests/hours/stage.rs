//! Plays a story with whole nodes, their services, a Prometheus and an on-call service.

mod losses;
mod services;
mod sites;
mod stops;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bellwether::streams::{StreamName, StreamSettings};
use bellwether::{Instance, Node, Pattern};
use bellwether_full_stack::clock;
use bellwether_full_stack::net::{Condition, Hosts, Impairment};
use bellwether_full_stack::rng::Rng;
use bellwether_full_stack::workloads::Copies;
use bellwether_lock::Mutex;
use bellwether_outside::rules::Endpoint;
use bellwether_outside::rules::received::ReceivedAlert;
use bellwether_outside::{Endpoints, Settings};
use serde_json::json;
use tokio::time::sleep;

use crate::fleet::hosts::{Fleet, Machine, id};
use crate::hours::checks::{Violation, check, check_ends, is_covered, is_of_losses, name_of};
use crate::hours::layout::Layout;
use crate::hours::outages::Outage;
use crate::hours::pager::{Pager, Uplink};
use crate::hours::story::{SERVICES, Step, Trouble};
use crate::hours::truth::Truth;

/// Slower than the default, since gossip is most of the work of an idle node.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
/// Minutes between two checks while nothing happens.
const CHECK_EVERY: u64 = 5;
/// Hosts take the lowest free address up to this one.
const ADDRESSES: usize = 9;
/// Ephemeral hosts are numbered from here on, by the minute of their start.
const EPHEMERAL: usize = 100_000;

struct Stage {
    fleet: Fleet,
    truth: Truth,
    pager: Arc<Mutex<Pager>>,
    /// Of the running hosts.
    endpoints: BTreeMap<usize, (Endpoints, Uplink)>,
    cut: Option<u64>,
    rng: Rng,
}

/// Plays a story up to its first violation, and prints what happens.
pub(crate) async fn play(layout: Layout, hosts: usize, story: &[Step]) -> Result<(), Violation> {
    let mut stage = Stage::new(layout, hosts).await;
    let mut outages = Rng::of(crate::fleet::hosts::seed(), "outages");
    for step in story {
        println!("{:>7} s  {step:?}", clock::elapsed_micros() / 1_000_000);
        assert!(stage.truth.allows(*step), "{step:?} is not possible");
        let (mut still_open, open) = (stage.truth.ending_late(), stage.pager.lock().open());
        still_open.retain(|late| open.iter().any(|key| name_of(key) == late.name()));
        let mut lasting = stage.truth.troubles();
        lasting.retain(|trouble| is_covered(*trouble, &open, &stage.truth) && *step != Step::Resolve(*trouble));
        stage.truth.take(*step);
        lasting.retain(|trouble| stage.truth.troubles().contains(trouble));
        stage.pager.lock().outage = Outage::draw(&mut outages, &stage.truth, *step);
        stage.take(*step).await;
        for left in (0..step.minutes()).rev() {
            stage.pass_minute().await;
            check_ends(&mut stage.pager.lock(), &lasting, &stage.truth)?;
            if left == 0 || (matches!(step, Step::Wait(_)) && left.is_multiple_of(CHECK_EVERY)) {
                stage.settle_pages(*step, &still_open);
                check(&stage.fleet, &stage.endpoints, &stage.pager, &stage.truth).await?;
            }
        }
    }
    Ok(())
}

fn on_call_services(names: &[&str]) -> Settings {
    let fields = json!({"kind": "pagerduty", "url": "http://pager.test", "secrets": ["key"]});
    let endpoint = Endpoint::from_fields(None, fields.as_object().unwrap().clone()).unwrap();
    Settings {
        endpoints: names
            .iter()
            .map(|name| (name.parse().unwrap(), endpoint.clone()))
            .collect(),
        ..Settings::default()
    }
}

impl Stage {
    async fn new(layout: Layout, hosts: usize) -> Self {
        let mut stage = Self {
            fleet: Fleet::plan(&vec![""; hosts]),
            truth: Truth::new(layout, hosts),
            pager: Arc::default(),
            endpoints: BTreeMap::new(),
            cut: None,
            rng: Rng::new(1),
        };
        if layout.carriers() > 0 {
            let guests = Hosts::of(layout.carriers() + 1..=ADDRESSES);
            stage
                .fleet
                .net
                .impose(Condition::both_ways(guests, Hosts::ALL, Impairment::NoUdp));
        }
        stage.start(&stage.truth.hosts()).await;
        sleep(MINUTE / 2).await;
        let settings = StreamSettings::new(Instance::Events, [Pattern::new("orders").unwrap()]);
        let name = StreamName::new("orders").unwrap();
        Copies::Default
            .create(stage.fleet.node(1), &name, settings)
            .await
            .unwrap();
        stage.pass_minute().await;
        stage
    }

    /// Takes from the pager what the steps alone do not decide: whether a problem has returned before the late end of its
    /// incident, and under which keys the loss of the majority has paged.
    fn settle_pages(&mut self, step: Step, still_open: &[Trouble]) {
        let mut pager = self.pager.lock();
        for (trouble, count) in self.truth.pages.iter_mut().filter(|(one, _)| still_open.contains(one)) {
            *count -= usize::from(pager.pages_by_name().get(&trouble.name()) == Some(&(*count - 1)));
        }
        if step == Step::AllReturn {
            pager.pages.retain(|key, _| !is_of_losses(key));
            self.truth.pages.retain(|trouble, _| !is_of_losses(&trouble.name()));
        }
    }

    async fn take(&mut self, step: Step) {
        let running = self.fleet.running();
        match step {
            // Programs report these once a minute.
            Step::Wait(_) | Step::Fail(..) | Step::Repair(..) | Step::RaidFails | Step::RaidWorks => {}
            Step::Kill(host) => self.kill(&[host]).await,
            Step::KillBoth(one, other) => self.kill(&[one, other]).await,
            Step::Stop(host) => self.stop(&[host]).await,
            Step::Start(host) => self.start(&[host]).await,
            Step::Restart(host) => {
                self.stop(&[host]).await;
                self.start(&[host]).await;
            }
            Step::RestartAll => {
                self.stop(&running).await;
                self.start(&running).await;
            }
            Step::Blackout => {
                self.kill(&running).await;
                self.start(&running).await;
            }
            Step::OnlyOneReturns(host) => {
                self.kill(&running).await;
                self.start(&[host]).await;
            }
            Step::AllReturn => {
                if let Some(cut) = self.cut.take() {
                    self.fleet.net.lift(cut);
                }
                let mut absent = self.truth.hosts();
                absent.retain(|host| !running.contains(host));
                self.start(&absent).await;
            }
            Step::Replace(host) => self.replace(host).await,
            Step::CutOff(host) => {
                let at = self.fleet.host(host).at;
                let others = Hosts::of((1..=ADDRESSES).filter(|other| *other != at));
                self.cut = Some(
                    self.fleet
                        .net
                        .impose(Condition::both_ways(Hosts::of([at]), others, Impairment::Cut)),
                );
            }
            Step::CutPair(one, other) => self.cut = Some(self.fleet.cut(&[one], &[other])),
            Step::Heal => self.fleet.net.lift(self.cut.take().unwrap()),
            Step::PayoutFails => {
                let host = EPHEMERAL + self.truth.minute as usize;
                self.add(host).await;
                let program = self.fleet.node(host).integration();
                program
                    .broadcast_alert("payout", "critical", "it has failed", json!({"alert_key": "payout"}))
                    .unwrap();
                sleep(MINUTE / 6).await;
                self.stop(&[host]).await;
                self.fleet.hosts.remove(&host);
            }
            Step::PayoutWorks => {
                let program = self.any_node().integration();
                program
                    .broadcast_alert("paid", "info", "it is done", json!({"clears_key": "payout"}))
                    .unwrap();
            }
            Step::Acknowledge(trouble) => self.acknowledge(trouble, None),
            Step::Resolve(trouble) => self.acknowledge(trouble, Some("it should work now")),
        }
    }

    async fn pass_minute(&mut self) {
        for (host, service) in self
            .fleet
            .running()
            .into_iter()
            .flat_map(|host| SERVICES.map(|service| (host, service)))
        {
            let status = if self.truth.failing.contains(&(service, host)) {
                "unhealthy"
            } else {
                "healthy"
            };
            let program = self.fleet.node(host).integration();
            program
                .broadcast_health_update(service, status, json!({"interval_ms": "1m"}))
                .unwrap();
        }
        sleep(MINUTE / 2).await;
        if self.truth.troubles().contains(&Trouble::Raid) {
            let host = self.any_host();
            let ends_at = self.fleet.node(host).internals().timestamp().after(4 * MINUTE);
            let report = json!([{"labels": {"alertname": "Raid"}, "endsAt": ends_at}]).to_string();
            let (alerts, _) = ReceivedAlert::read(report.as_bytes()).unwrap();
            self.endpoints[&host].0.receive_alerts(&alerts).unwrap();
        }
        sleep(MINUTE / 2).await;
        self.truth.minute += 1;
    }

    /// A person acknowledges by the key that a node lists, or else by the key in the incident.
    fn acknowledge(&mut self, trouble: Trouble, resolution: Option<&str>) {
        let alerts = self.any_node().alerts();
        let mut keys = alerts
            .all()
            .into_iter()
            .rev()
            .map(|alert| alert.key)
            .chain(self.pager.lock().open());
        let key = keys.find(|key| name_of(key) == trouble.name()).unwrap();
        alerts.acknowledge(&key, "ann", None, resolution).unwrap();
    }

    async fn replace(&mut self, host: usize) {
        self.add(self.truth.newest()).await;
        if self.fleet.running().contains(&host) {
            self.fleet.node(host).retire().await.unwrap();
            self.stop(&[host]).await;
        } else {
            self.any_node().forget(&id(host)).await.unwrap();
        }
        self.fleet.hosts.remove(&host);
    }

    async fn add(&mut self, host: usize) {
        let seed = self.any_host();
        let is_free = |at: &usize| self.fleet.hosts.values().all(|machine| machine.at != *at);
        let machine = Machine {
            at: (1..=ADDRESSES).find(is_free).unwrap(),
            seed: Some(self.fleet.hosts[&seed].at),
            is_ephemeral: host >= EPHEMERAL,
            ..Machine::default()
        };
        self.fleet.hosts.insert(host, machine);
        self.start(&[host]).await;
        sleep(MINUTE / 3).await;
    }

    async fn start(&mut self, hosts: &[usize]) {
        let settings = on_call_services(&["duty"]);
        for host in hosts {
            self.fleet.host(*host).gossip_interval = Some(GOSSIP_INTERVAL);
            self.truth.layout.configure(*host, self.fleet.host(*host));
            self.fleet.start(*host).await;
            let uplink = Uplink {
                pager: self.pager.clone(),
                host: *host,
                is_dead: Arc::default(),
            };
            let endpoints = Endpoints::start_on(self.fleet.node(*host), settings.clone(), Arc::new(uplink.clone()));
            self.endpoints.insert(*host, (endpoints, uplink));
        }
    }

    async fn stop(&mut self, hosts: &[usize]) {
        self.stop_endpoints(hosts).await;
        self.fleet.terminate(hosts).await;
    }

    async fn kill(&mut self, hosts: &[usize]) {
        for host in hosts {
            self.endpoints[host].1.is_dead.store(true, Ordering::Relaxed);
        }
        self.fleet.lose_power(hosts).await;
        self.stop_endpoints(hosts).await;
    }

    async fn stop_endpoints(&mut self, hosts: &[usize]) {
        for host in hosts {
            self.endpoints.remove(host).unwrap().0.stop().await;
        }
    }

    /// A host that a load balancer would choose.
    fn any_host(&mut self) -> usize {
        let mut hosts = self.truth.connected();
        hosts.retain(|host| self.endpoints.contains_key(host));
        *self.rng.pick(&hosts)
    }

    fn any_node(&mut self) -> &Node {
        let host = self.any_host();
        self.fleet.node(host)
    }
}
