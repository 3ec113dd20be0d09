//! The commands of the program, one module each, with its arguments and its work.

mod alerts;
mod backup;
mod breaker;
mod broadcast;
mod catalogue;
mod config;
mod contexts;
mod control;
mod demo;
mod doctor;
mod endpoints;
mod groups;
mod health;
mod healthcheck;
mod integration;
mod keys;
mod kv;
mod later;
mod lists;
mod logs;
mod message_command;
mod metrics;
mod processes;
mod publish;
mod reply;
mod request;
mod run;
mod say;
mod secret;
mod services;
mod shell;
mod silence;
mod start;
mod store;
mod streams;
mod sub;
mod subscribe;
mod subsystems;
mod tail;
mod thresholds;
mod token;
mod top;
mod trace;
mod validate;
mod work;

use crate::failure::Failure;
use crate::logging;

/// Defines the commands, each with its arguments, in the groups of `bellwether --help`. The name of a command is its
/// variant's name in lower case; its examples are in `arguments/examples.txt`.
macro_rules! commands {
    ($($group:literal { $($name:ident($arguments:ty),)+ })+) => {
        /// A command with its arguments.
        #[derive(Debug, clap::Subcommand)]
        pub(crate) enum Command {
            $($($name($arguments),)+)+
        }

        impl Command {
            pub(crate) fn run(self) -> Result<(), Failure> {
                match self {
                    $($(Self::$name(command) => command.run(),)+)+
                }
            }
        }

        /// The groups of commands, each with the variants in it.
        pub(crate) const GROUPS: &[(&str, &[&str])] = &[$(($group, &[$(stringify!($name)),+])),+];
    };
}

commands! {
    "Every day" {
        Top(top::Top),
        Services(services::Services),
        Alerts(alerts::Alerts),
        Ack(alerts::Acknowledge),
        Silence(silence::Silence),
        Logs(logs::Logs),
        Metrics(metrics::Metrics),
        Members(lists::Members),
        Doctor(doctor::Doctor),
        Pub(publish::Publish),
        Sub(sub::Sub),
    }
    "Run a node" {
        Start(start::Start),
        Demo(demo::Demo),
    }
    "More about messages" {
        Later(later::Later),
        Tail(tail::Tail),
        Trace(trace::Trace),
        Request(request::Request),
        Reply(reply::Reply),
    }
    "Distribute work" {
        Work(work::Work),
        Groups(groups::Groups),
        Processes(processes::Processes),
    }
    "Keep events" {
        Streams(streams::Streams),
        Kv(kv::Kv),
        Backup(backup::Backup),
        Restore(backup::Restore),
    }
    "Use typed messages" {
        Catalogue(catalogue::Catalogue),
        Validate(validate::Validate),
        Say(say::Say),
        Broadcast(broadcast::Broadcast),
    }
    "Look into one node" {
        Instances(lists::Instances),
        Subscribers(lists::Subscribers),
        Healthcheck(healthcheck::Healthcheck),
    }
    "Handle reports" {
        Run(run::Run),
        Integration(integration::Integration),
        Thresholds(thresholds::Thresholds),
        Health(health::Health),
        Subsystems(subsystems::Subsystems),
        Breaker(breaker::Breaker),
    }
    "Operate a node" {
        Config(config::ConfigCommand),
        Reload(control::Reload),
        Drain(control::Drain),
        Leave(control::Leave),
        Forget(control::Forget),
        Endpoints(endpoints::Endpoints),
        Store(store::Store),
        Secret(secret::Secret),
        Keys(keys::Keys),
        Token(token::Token),
    }
    "Set up this program" {
        Context(contexts::ContextCommand),
        Completions(shell::Completions),
        Man(shell::Man),
    }
}

impl Command {
    /// Log filter that applies unless `BELLWETHER_LOG` is set.
    pub(crate) fn default_log_filter(&self) -> &'static str {
        match self {
            Self::Start(_) => logging::NODE_DEFAULT,
            _ => "warn",
        }
    }
}
