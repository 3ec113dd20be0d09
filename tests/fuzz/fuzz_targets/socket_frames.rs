//! Frames of the gateway's WebSocket, in JSON and binary: each is carried out, is refused, or ends the connection.
#![no_main]

use bellwether_gateway::check_socket_frames;
use bellwether_message::socket::check_frame;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    check_socket_frames(bytes);
    check_frame(bytes);
});
