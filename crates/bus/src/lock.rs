//! Takes, renews and frees a lock: the requests and timers around the rules of its [`Lease`].

mod lease;

use std::pin::pin;
use std::time::Duration;

use bellwether_text::{excerpt, with_causes};
use futures_util::future::{Either, select};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

pub use self::lease::Claim;
use self::lease::{GIVE_UP_AFTER, Lease};
use crate::{Error, Key, KeyFailure};

const SILENT: &str = "it does not answer";

/// One of those that want a lock.
pub struct Contender {
    name: String,
    key: Box<dyn Key>,
    lease: Lease,
    /// The times of the lease count from here.
    began: Instant,
}

impl Contender {
    /// The bucket whose keys are the locks.
    pub const BUCKET: &str = "locks";
    /// Longest wait for an answer.
    pub const ANSWER_WITHIN: Duration = lease::ANSWER_WITHIN;
    /// Time between two attempts.
    pub const PAUSE: Duration = Duration::from_millis(500);

    pub(crate) fn new(name: &str, key: Box<dyn Key>, holder: &str, at_least: Duration) -> Self {
        Self {
            name: name.to_owned(),
            key,
            lease: Lease::new(holder, rand::random(), at_least),
            began: Instant::now(),
        }
    }

    /// Waits for the lock, and holds it while `work` runs.
    pub(crate) async fn run<T, F>(mut self, work: impl FnOnce(u64) -> F) -> Result<T, Error>
    where
        F: Future<Output = T>,
    {
        loop {
            match self.take().await {
                Ok(Claim::Held) => break,
                Ok(Claim::Free) => {}
                Err(failure) if !failure.may_heal => {
                    let why = with_causes(&*failure.cause);
                    let words = format!("cannot take the lock `{}`: {why}", excerpt(&self.name));
                    return Err(Error::failed(words));
                }
                Ok(Claim::HeldBy { .. }) | Err(_) => sleep(Self::PAUSE).await,
            }
        }
        let outcome = {
            let working = pin!(work(self.revision()));
            // The renewal is polled first, so that no more work is done once the lock is lost.
            match select(pin!(self.keep()), working).await {
                Either::Left((why, _)) => Err(why),
                Either::Right((result, _)) => Ok(result),
            }
        };
        let result = outcome.map_err(|why| Error::LockLost { why })?;
        // If that fails, the key expires. The work is done all the same.
        let _ = self.release().await;
        Ok(result)
    }

    /// One attempt to take the lock.
    pub async fn take(&mut self) -> Result<Claim, KeyFailure> {
        loop {
            let now = self.now();
            self.lease.on_attempt(now);
            let claim = self.write(self.lease.age_while_held(now)).await?;
            if !self.lease.is_outdated(self.now()) {
                return Ok(claim);
            }
        }
    }

    /// Renews the lock for as long as that works, and returns why it no longer does. Cancel safe.
    pub async fn keep(&mut self) -> String {
        while let Some((renewal, giving_up)) = self.lease.next_renewal() {
            let deadline = self.began + giving_up;
            let mut why = SILENT.to_owned();
            let renewing = async {
                sleep_until(self.began + renewal).await;
                while let Err(failure) = self.write(self.lease.age_while_held(self.now())).await {
                    why = failure.cause.to_string();
                    sleep(Self::PAUSE).await;
                }
            };
            if timeout_at(deadline, renewing).await.is_err() {
                return format!("the node has not renewed it for {} s: {why}", GIVE_UP_AFTER.as_secs());
            }
        }
        "its key has expired, or was changed by somebody else".to_owned()
    }

    /// Lets the next write tell those who leave the work to this holder that it has failed.
    pub fn note_failure(&mut self) {
        self.lease.on_failure();
    }

    /// Lets the release free the lock at once, since the work has not begun.
    pub fn note_not_begun(&mut self) {
        self.lease.on_not_begun();
    }

    /// Frees the lock, now or once it was held for long enough. Otherwise returns why it stays until it expires.
    pub async fn release(&mut self) -> Result<(), String> {
        let releasing = async {
            if let Some(age) = self.lease.age_after_work(self.now()) {
                return self.write(age).await.map(drop);
            }
            // A renewal may have been under way.
            while !self.key.remove_if(self.lease.revision()).await? && self.read().await? == Claim::Held {}
            Ok(())
        };
        match timeout(Self::ANSWER_WITHIN, releasing).await {
            Ok(released) => released.map_err(|failure| failure.cause.to_string()),
            Err(_) => Err("the node does not answer".to_owned()),
        }
    }

    /// Writes the key if it has no value before the first write, or the value of this holder.
    async fn write(&mut self, age: Duration) -> Result<Claim, KeyFailure> {
        loop {
            let sent = self.now();
            let written = self.key.set_if(self.lease.revision(), self.lease.value(), age).await?;
            if let Some(revision) = written {
                self.lease.on_written(revision, sent);
                return Ok(Claim::Held);
            }
            match self.read().await? {
                Claim::Held => {}
                claim => return Ok(claim),
            }
        }
    }

    /// Finds out who holds the lock, and the revision for the next write.
    async fn read(&mut self) -> Result<Claim, KeyFailure> {
        let found = self.key.get().await?;
        let found = found.as_ref().map(|(revision, value)| (*revision, &value[..]));
        Ok(self.lease.on_read(found))
    }

    /// The revision of the last write, which is higher than those of all earlier holders.
    pub fn revision(&self) -> u64 {
        self.lease.revision()
    }

    /// Until this time, nobody else gets the lock.
    pub fn safe_until(&self) -> Instant {
        self.began + self.lease.safe_until()
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }
}
