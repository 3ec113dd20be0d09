//! The files of [spools](bellwether_broker::Spools): `spools/INSTANCE/NODE/CONSUMER/EPOCH-SEQ.spool`.
//!
//! A file has the framing of a [journal](crate::Journal), with the broker's records in it. Its name has the first seq that it
//! accounts for. An empty `EPOCH-SEQ.missed` stands for the seqs at which the spool was full.
//!
//! A write survives the end of the process, and after the next sync, within about a second, a power failure.

mod folder;
mod syncing;
mod writer;

pub use self::folder::SpoolFolder;
pub use self::syncing::Unsynced;
pub use self::writer::{Round, SpoolWriter};
