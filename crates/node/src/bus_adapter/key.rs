//! The key of a lock, as a program reaches it at its embedded node.

use std::time::Duration;

use bellwether_bus::{Key, KeyAnswer, KeyFailure};
use bellwether_streams::{AppendError, BucketValues, KeyCondition, KeyError, StreamError};

pub(super) struct NodeKey {
    pub(super) bucket: BucketValues,
    pub(super) name: String,
}

impl Key for NodeKey {
    fn get(&self) -> KeyAnswer<'_, Option<(u64, Vec<u8>)>> {
        Box::pin(async {
            let value = self.bucket.get(&self.name).await.map_err(failure)?;
            Ok(value.map(|value| (value.number, value.envelope.payload().to_vec())))
        })
    }

    fn set_if(&self, revision: u64, value: String, age: Duration) -> KeyAnswer<'_, Option<u64>> {
        let bucket = self.bucket.clone().max_age(age);
        let condition = match revision {
            0 => KeyCondition::HasNoValue,
            revision => KeyCondition::Revision(revision),
        };
        Box::pin(async move { if_met(bucket.set(&self.name, value, condition).await) })
    }

    fn remove_if(&self, revision: u64) -> KeyAnswer<'_, bool> {
        Box::pin(async move {
            let removed = self.bucket.remove(&self.name, KeyCondition::Revision(revision)).await;
            Ok(if_met(removed)?.is_some())
        })
    }
}

fn if_met<T>(changed: Result<T, KeyError>) -> Result<Option<T>, KeyFailure> {
    match changed {
        Err(KeyError::Unmet) => Ok(None),
        changed => changed.map(Some).map_err(failure),
    }
}

fn failure(err: KeyError) -> KeyFailure {
    let is_uncertain = matches!(
        err,
        KeyError::Append(
            AppendError::UnknownOutcome
                | AppendError::HomeLost { .. }
                | AppendError::TooFewCopies(_)
                | AppendError::NotStored(_)
        )
    );
    let may_heal = match &err {
        KeyError::Stream(err) | KeyError::Append(AppendError::Stream(err)) => matches!(
            err,
            StreamError::NotJoined { .. }
                | StreamError::HomeAway { .. }
                | StreamError::CopiesAway { .. }
                | StreamError::NoMajority(_)
        ),
        _ => is_uncertain,
    };
    KeyFailure {
        cause: err.into(),
        may_heal,
        is_uncertain,
    }
}
