//! The version of this program: its release, and the commit from which it was built.

use std::sync::{LazyLock, OnceLock};

use bellwether_message::Timestamp;

/// What the program was built from.
#[derive(Debug, Clone, Copy)]
pub struct Build {
    /// `0.2.0+59807616e3`, with `.dirty` at the end if the sources had local changes. The release alone if the commit is
    /// not known.
    pub version: &'static str,
    /// The time of the commit, in seconds since 1970.
    pub commit_seconds: i64,
}

static BUILD: OnceLock<Build> = OnceLock::new();

/// `0.2.0 (59807616e3 2026-12-24T03:15:22Z)`: the release, for scripts, and then the commit with its time.
pub(crate) static RELEASE_AND_COMMIT: LazyLock<String> = LazyLock::new(|| {
    let build = Build::current();
    let Some((release, commit)) = build.version.split_once('+') else {
        return build.version.to_owned();
    };
    let time = Timestamp::from_millis(build.commit_seconds * 1_000).to_string();
    format!("{release} ({commit} {})", time.replace(".000", ""))
});

impl Build {
    /// Makes this the build of the running program. Only the first call counts.
    pub(crate) fn set_current(self) {
        BUILD.get_or_init(|| self);
    }

    /// The build of the running program. Unit tests have no program, and get the release alone.
    pub(crate) fn current() -> Self {
        BUILD.get().copied().unwrap_or(Self {
            version: env!("CARGO_PKG_VERSION"),
            commit_seconds: 0,
        })
    }
}
