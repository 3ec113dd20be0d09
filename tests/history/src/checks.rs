//! The checks of a history, one invariant or aspect per file.

mod confirmations;
mod coverage;
mod deliveries;
mod downs;
mod ends;
mod exits;
mod gaps;
mod guarantee;
mod jobs;
mod levels;
mod queues;
mod readers;
mod stored;
mod tail;
mod track;
mod views;

pub(crate) use self::confirmations::check_confirmations;
pub(crate) use self::deliveries::check_deliveries;
pub(crate) use self::downs::check_downs;
pub(crate) use self::exits::check_exits;
pub(crate) use self::jobs::check_jobs;
pub(crate) use self::levels::{check_idle, check_size};
pub(crate) use self::views::check_views;
