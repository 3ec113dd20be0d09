//! The routes of streams, buckets, work groups and processes, and of their backups.

pub(crate) mod backup;
pub(crate) mod buckets;
pub(crate) mod dead_letters;
pub(crate) mod groups;
pub(crate) mod job_answer;
pub(crate) mod jobs;
pub(crate) mod processes;
pub(crate) mod streams;
pub(crate) mod work;
