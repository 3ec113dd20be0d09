//! Errors that end a command, with their exit codes and messages.

use std::io::{self, ErrorKind, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use bellwether_client::{CallError, ConnectError, PublishError, RequestError, StreamError, SubscribeError};
use rustix::process::Signal;

use crate::output::printable;
use crate::stderr::Stderr;

const FAILED: u8 = 1;
const USAGE: u8 = 2;
/// Exit codes as a shell has them.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const FIRST_OF_SIGNALS: i32 = 128;

/// Warning beside an answer about all hosts.
pub(crate) const NOT_JOINED: &str = "this node has not joined its mesh yet, and may not know all hosts";

/// Why a command ended before it was done.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The arguments, the environment or the configuration are invalid. Exit code 2.
    Usage(anyhow::Error),
    /// The command is valid but failed. Exit code 1.
    Failed {
        /// The error with its causes.
        error: anyhow::Error,
        /// Advice for the user, if there is any.
        hint: Option<String>,
    },
    /// The reader of standard output has closed it, as in `… | head -1`. A closed pipe ends normally: exit code 0.
    StdoutClosed,
    /// Ctrl-C has ended the user's program. This one dies of SIGINT too, since only then does a shell end the calling script.
    Interrupted,
    /// Standard output has the whole result already; only the exit code is left to report.
    Reported {
        /// The exit code, from 1 to 255.
        code: u8,
    },
}

impl Failure {
    /// A failure with this message.
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self::from(anyhow::Error::msg(message.into()))
    }

    /// Adds advice for the user.
    pub(crate) fn hint(mut self, text: impl Into<String>) -> Self {
        if let Self::Failed { hint, .. } = &mut self {
            *hint = Some(text.into());
        }
        self
    }

    /// A usage error that is found only after the arguments were parsed.
    pub(crate) fn usage(error: impl Into<anyhow::Error>) -> Self {
        Self::Usage(error.into())
    }

    /// A usage error with this message.
    pub(crate) fn misuse(message: impl Into<String>) -> Self {
        Self::Usage(anyhow::Error::msg(message.into()))
    }

    /// The error alone, for callers that report it in their own way.
    pub(crate) fn into_error(self) -> anyhow::Error {
        match self {
            Self::Usage(error) | Self::Failed { error, .. } => error,
            Self::StdoutClosed => anyhow::Error::msg("standard output was closed"),
            Self::Interrupted => anyhow::Error::msg("it was interrupted"),
            Self::Reported { code } => anyhow::anyhow!("it ended with exit code {code}"),
        }
    }

    /// Prints the failure on stderr and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        match self {
            Self::Interrupted => {
                let _ = signal_hook::low_level::emulate_default_handler(signal_hook::consts::SIGINT);
                ExitCode::from(FAILED)
            }
            Self::Usage(error) => {
                print_stderr(format_args!("error: {error:#}"));
                ExitCode::from(USAGE)
            }
            Self::Failed { error, hint } => {
                print_stderr(format_args!("error: {error:#}"));
                if let Some(hint) = hint {
                    print_stderr(format_args!("  {hint}"));
                }
                ExitCode::from(FAILED)
            }
            Self::StdoutClosed => ExitCode::SUCCESS,
            Self::Reported { code } => ExitCode::from(*code),
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Failed { error, hint: None }
    }
}

impl From<CallError> for Failure {
    fn from(err: CallError) -> Self {
        let failure = Self::new(err.to_string());
        match err {
            CallError::Unreachable { .. } if err.to_string().contains(" https://") => failure.hint(
                "By default, a node serves only its own host: run the command there, without --node. From elsewhere, give the node a \
                 --team-url, and pass that URL with its port as --node, its file team.pem as --ca, and a token.",
            ),
            CallError::Unreachable { .. } => {
                failure.hint("Is one running? Start it with `bellwether start`, or name another with --node.")
            }
            _ if err.reason() == Some("unknown_path") => {
                failure.hint("The node may run an earlier release than this command: upgrade it, or use the command of its release.")
            }
            _ => failure,
        }
    }
}

impl From<PublishError> for Failure {
    fn from(err: PublishError) -> Self {
        match err {
            PublishError::NotPublished { source } => source.into(),
            PublishError::Ambiguous { source } if source.reason() == Some("not_stored") => Self::new(source.to_string())
                .hint("The message may be kept or lost. `bellwether doctor` names the disk. Send it again only with an idempotency key."),
            PublishError::Ambiguous { source } => Self::new(source.to_string())
                .hint("It is unknown whether the message is published. Check before you send it again, unless it has an idempotency key."),
            err => anyhow::Error::new(err).into(),
        }
    }
}

/// Converts errors of the client package. If an error only wraps the error of a failed call, the inner error is
/// reported.
macro_rules! from_client_errors {
    ($($error:ident: $($failed_call:ident)|+;)+) => {$(
        impl From<$error> for Failure {
            fn from(err: $error) -> Self {
                match err {
                    $($error::$failed_call { source } => source.into(),)+
                    err => anyhow::Error::new(err).into(),
                }
            }
        }
    )+};
}

from_client_errors! {
    ConnectError: Call;
    SubscribeError: Call;
    StreamError: NotResumed;
    RequestError: Inbox | Publish;
}

/// The exit code of a shell whose command has ended like this.
pub(crate) fn code_of_exit(exit: ExitStatus) -> u8 {
    let code = exit.code().unwrap_or(FIRST_OF_SIGNALS + exit.signal().unwrap_or(0));
    u8::try_from(code).unwrap_or(u8::MAX)
}

/// The exit code of a shell that cannot start its command.
pub(crate) fn code_of_start(err: &io::Error) -> u8 {
    match err.kind() {
        ErrorKind::NotFound => NOT_FOUND,
        _ => NOT_EXECUTABLE,
    }
}

/// Prints a line on stderr. A closed stderr is ignored, where `eprintln!` would panic.
pub(crate) fn print_stderr(line: impl std::fmt::Display) {
    let _ = Stderr.write_all(format!("{line}\n").as_bytes());
}

/// Prints warnings on stderr. They may quote what users have given.
pub(crate) fn print_warnings(warnings: impl IntoIterator<Item = String>) {
    for warning in warnings {
        print_stderr(format_args!("warning: {}", printable(&warning)));
    }
}

/// Ends a command whose output has the whole result. Any exit code but 0 is a failure.
pub(crate) fn end_with(code: u8) -> Result<(), Failure> {
    match code {
        0 => Ok(()),
        code => Err(Failure::Reported { code }),
    }
}

/// Ends as a user's program has. One that succeeds after Ctrl-C has dealt with the key.
pub(crate) fn end_after_interrupt(exit: ExitStatus, was_interrupted: bool) -> Result<(), Failure> {
    // The end of the program may be seen before the Ctrl-C that has caused it.
    let has_died_of_it = exit.signal() == Some(Signal::INT.as_raw());
    match has_died_of_it || (was_interrupted && !exit.success()) {
        true => Err(Failure::Interrupted),
        false => end_with(code_of_exit(exit)),
    }
}

/// Ends a command whose output has the whole result: with exit code 1, unless it `is_good`.
pub(crate) fn succeed_if(is_good: bool) -> Result<(), Failure> {
    end_with(if is_good { 0 } else { FAILED })
}
