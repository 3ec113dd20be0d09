//! The key of a lock, as a client reaches it.

use std::time::Duration;

use bellwether_bus::{Key, KeyAnswer, KeyFailure};

use crate::{BucketHandle, PublishError};

pub(super) struct ClientKey {
    pub(super) bucket: BucketHandle,
    pub(super) name: String,
}

impl Key for ClientKey {
    fn get(&self) -> KeyAnswer<'_, Option<(u64, Vec<u8>)>> {
        Box::pin(async {
            let value = self.bucket.get(&self.name).await.map_err(|err| failure(err.into()))?;
            Ok(value.map(|value| (value.revision, value.message.payload.to_vec())))
        })
    }

    fn set_if(&self, revision: u64, value: String, age: Duration) -> KeyAnswer<'_, Option<u64>> {
        let bucket = self.bucket.clone().max_age(age);
        Box::pin(async move { bucket.set_if(&self.name, revision, value).await.map_err(failure) })
    }

    fn remove_if(&self, revision: u64) -> KeyAnswer<'_, bool> {
        Box::pin(async move { self.bucket.remove_if(&self.name, revision).await.map_err(failure) })
    }
}

fn failure(err: PublishError) -> KeyFailure {
    KeyFailure {
        may_heal: err
            .call()
            .is_some_and(|call| call.may_heal() || call.is_done().is_none()),
        is_uncertain: matches!(err, PublishError::Ambiguous { .. }),
        cause: err.into(),
    }
}
