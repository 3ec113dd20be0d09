//! Shared code of the tests and the benchmarks. Whole-mesh tests start the program as a user does and observe it from
//! outside: by its command line, its HTTP listener, its log and its exit code. Tests of single crates run [embedded]
//! nodes. The benchmarks share how they report their results.
//!
//! Tests wait for a condition, with a [deadline]. They wait for a fixed time only where there is no condition: during
//! load, and to see that nothing happens. A failure is a panic with what was expected, followed by the logs of the
//! test's nodes.

pub mod account;
pub mod benchmark;
mod client;
pub mod clock;
pub mod deadline;
pub mod embedded;
pub mod environment;
pub mod fake_socket;
pub mod json;
mod lab;
mod lines;
mod log;
pub mod measured;
pub mod memory;
mod net;
pub mod operations;
pub mod participant;
pub mod port;
mod process;
pub mod program;
mod program_recorder;
mod recorder;
mod recording_publisher;
mod recording_subscriber;
pub mod rights;
mod scenario;
mod small_disk;
mod stream;
pub mod table;
mod traffic;
mod webhook_receiver;

pub use self::client::{Answer, Client};
pub use self::lab::{Lab, wait_until_linked};
pub use self::lines::{Event, Lines};
pub use self::log::Log;
pub use self::net::Net;
pub use self::participant::Participant;
pub use self::process::{Member, NodeCommand, Process};
pub use self::program_recorder::ProgramRecorder;
pub use self::recorder::{Recorder, fingerprint};
pub use self::recording_publisher::RecordingPublisher;
pub use self::recording_subscriber::RecordingSubscriber;
pub use self::scenario::Scenario;
pub use self::small_disk::SmallDisk;
pub use self::stream::{Item, Message, Stream};
pub use self::traffic::Traffic;
pub use self::webhook_receiver::{Webhook, WebhookReceiver};
