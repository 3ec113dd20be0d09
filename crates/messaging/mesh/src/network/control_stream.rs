//! Control frames over a QUIC stream.

use std::time::Duration;

use bellwether_message::codec::{self, BorrowDecode, Encode};
use bellwether_protocol::control::{self, MAX_FRAME};
use quinn::{RecvStream, SendStream};
use tokio::sync::mpsc;

/// Maximum number of control frames read and not yet handled. When full, the stream is not read any further.
const INBOX: usize = 64;
/// Time limit for writing a control frame. If the peer does not take it in time, the link is dead.
const WRITE_WITHIN: Duration = Duration::from_secs(5);

/// Writes one frame. Not cancel safe: once started, it has to be completed.
pub(crate) async fn write<T: Encode>(stream: &mut SendStream, frame: &T) -> Result<(), ControlError> {
    let bytes = control::encode(frame).ok_or(ControlError::Malformed)?;
    let written = tokio::time::timeout(WRITE_WITHIN, stream.write_all(&bytes)).await;
    written.map_err(|_| ControlError::Stuck)?.map_err(ControlError::Write)
}

/// Reads one frame of at most `limit` bytes. Not cancel safe: if it is dropped, the stream must not be read any
/// further.
pub(crate) async fn read<T: for<'a> BorrowDecode<'a, ()>>(
    stream: &mut RecvStream,
    limit: usize,
) -> Result<T, ControlError> {
    let bytes = read_bytes(stream, limit).await?;
    control::decode(&bytes).ok_or(ControlError::Malformed)
}

/// Reads the bytes of one frame, like [`read`].
pub(crate) async fn read_bytes(stream: &mut RecvStream, limit: usize) -> Result<Vec<u8>, ControlError> {
    let mut len = [0; 4];
    stream.read_exact(&mut len).await?;
    let len = u32::from_le_bytes(len) as usize;
    if len > limit {
        return Err(ControlError::Malformed);
    }
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Reads frames into a channel, whose receiver can be awaited in a `select!`, until the stream or the receiver ends.
/// Frames that a later version has added are skipped.
pub(crate) async fn pump<T: for<'a> BorrowDecode<'a, ()> + Send>(
    mut stream: RecvStream,
    inbox: mpsc::Sender<T>,
) -> Result<(), ControlError> {
    loop {
        let bytes = read_bytes(&mut stream, MAX_FRAME).await?;
        let frame = codec::decode_known(&bytes).map_err(|_| ControlError::Malformed)?;
        if let Some(frame) = frame
            && inbox.send(frame).await.is_err()
        {
            return Ok(());
        }
    }
}

/// A channel for [`pump`].
pub(crate) fn inbox<T>() -> (mpsc::Sender<T>, mpsc::Receiver<T>) {
    mpsc::channel(INBOX)
}

/// Why a control stream has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ControlError {
    #[error("a control frame is malformed or too long")]
    Malformed,
    #[error("the peer has stopped reading control frames")]
    Stuck,
    #[error("the control stream cannot be written")]
    Write(#[source] quinn::WriteError),
    #[error("the control stream has ended")]
    Read(#[from] quinn::ReadExactError),
}
