//! The jobs in the stream of `GET /v1/work/{group}`.
//!
//! A client that reads slowly takes jobs slowly, and others get the rest. When the stream is dropped, its worker is
//! too, and hands back unanswered jobs.

use std::task::{Context, Poll};

use bellwether_access::Caller;
use bellwether_delivery::{ClientWorker, JobJson, Refusal};
use serde::Serialize;

use crate::http::stream::{Items, Output};

/// Maximum number of jobs in a chunk.
const CHUNK_JOBS: usize = 64;
/// A chunk gets no further job once the payloads in it have this size.
const CHUNK_PAYLOAD_BYTES: usize = 16 * 1024;

/// The jobs for one client. They end when the group is deleted, the node stops, or the client loses its access: the
/// last item is the reason.
pub(crate) struct Jobs {
    pub(crate) worker: ClientWorker,
    pub(crate) capacity: u32,
}

/// The content of the first item, `{"started":{…}}`.
#[derive(Serialize)]
struct Started<'a> {
    group: &'a str,
    capacity: u32,
    ack_wait_ms: u64,
}

impl Items for Jobs {
    const TURN_ITEMS: usize = 256;

    fn begin(&mut self, out: &mut Output) {
        let started = Started {
            group: self.worker.group().as_str(),
            capacity: self.capacity,
            ack_wait_ms: self.worker.ack_wait_ms(),
        };
        out.format.notice("started", started, None, out.chunk.tail());
    }

    fn fill(&mut self, out: &mut Output, context: &mut Context<'_>) {
        let max = out.turn.left().min(CHUNK_JOBS);
        let jobs = match self
            .worker
            .poll_jobs(context, max, out.chunk.place().batch_bytes(CHUNK_PAYLOAD_BYTES))
        {
            Poll::Pending => return,
            Poll::Ready(Ok(jobs)) => jobs,
            Poll::Ready(Err(refusal)) => return out.refuse(&refusal),
        };
        for job in jobs {
            out.turn.count(job.envelope().payload().len());
            out.event("job", |chunk| {
                chunk.push(b'{');
                let inserted = JobJson(&job).write_fields(true, chunk);
                chunk.push(b'}');
                inserted
            });
            job.into_id();
        }
    }

    fn check_access(&self, caller: &Caller) -> Result<(), Refusal> {
        self.worker.check_access(caller)
    }
}
