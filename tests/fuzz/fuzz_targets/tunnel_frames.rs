//! Frames of a tunnel: a frame is read only when it is complete, and the same after it was written again.
#![no_main]

use bellwether_protocol::carrying::TunnelFrame;
use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let mut rest = bytes;
    while let Ok(Some((frame, len))) = TunnelFrame::parse(rest) {
        assert_eq!(TunnelFrame::parse(&rest[..len - 1]), Ok(None));
        let mut written = BytesMut::new();
        frame.put(&mut written);
        assert_eq!(TunnelFrame::parse(&written), Ok(Some((frame, written.len()))));
        rest = &rest[len..];
    }
});
