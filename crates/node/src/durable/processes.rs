//! Processes, also known as sagas: an event starts a run, whose steps are done one after the other, or undone.
//!
//! ```rust,no_run
//! use std::time::Duration;
//!
//! use bellwether::Node;
//! use bellwether::processes::{ProcessSettings, Step, Undo};
//! use bellwether::streams::StreamName;
//! use bellwether::work::GroupName;
//!
//! # async fn example(node: Node) -> Result<(), Box<dyn std::error::Error>> {
//! let charge = Step::new("charge").undo(Undo::ByWorker).within(Duration::from_secs(30));
//! let settings = ProcessSettings::new(StreamName::new("orders")?, "order_placed", [charge, Step::new("ship")]);
//! node.processes().set(&StreamName::new("checkout")?, settings).await?;
//! let mut worker = node.work(&GroupName::new("checkout-charge")?)?;
//! while let Some(job) = worker.next().await {
//!     match job.envelope().payload().is_empty() {
//!         true => job.give_up("the order has no card"),
//!         false => job.done(),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A process keeps its runs in a [stream](crate::durable::streams) of its name, its log, and runs at the home of that. Each step
//! has a [work group](crate::durable::work).

#[doc(hidden)]
pub use bellwether_processes::source_of;
#[doc(inline)]
pub use bellwether_processes::{
    Attempt, Continuation, MAX_LISTED_RUNS, MAX_OPEN_RUNS, MAX_PROCESS_NAME_BYTES, MAX_START_BYTES,
    MAX_STEP_NAME_BYTES, MAX_STEPS, PROCESS_RUN, PROCESS_TOPIC, Period, ProcessBegin, ProcessError, ProcessInfo,
    ProcessSettings, Processes, Run, RunFigures, RunState, SettingsError, Step, StepOutcome, Undo,
};
