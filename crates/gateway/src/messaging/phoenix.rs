//! Phoenix channels, serializer V2, for programs on the host and for browsers. `manual/reference/phoenix.md` has
//! the protocol.
//!
//! `opening` opens a socket, over a WebSocket or by long polling. `socket` is the task that serves one, and `channels`
//! has its rules. Errors are `{"reason":"<code>","message":"<words>"}`, see [`Reason`](bellwether_delivery::Reason).

mod long_poll;
mod opening;

mod channels;
mod join;
mod topic;

mod frame;
mod payload;

mod publication;

mod polled_socket;
mod socket;

pub use self::frame::check as check_channel_frame;
pub(crate) use self::long_poll::PollSessions;
pub(crate) use self::opening::routes;
