//! Sends and receives the messages of a connection that carries one question and its answer.

use bytes::{Bytes, BytesMut};
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::dial::DialError;
use super::frame::{FrameError, read, write, write_message};
use crate::tls::Stream;

/// Maximum bytes of a short message, with room for later fields.
pub(super) const MESSAGE_BYTES_MAX: usize = 1024;

#[derive(Debug, Error)]
pub(super) enum ExchangeError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("malformed message: {0}")]
    Malformed(#[from] prost::DecodeError),
    #[error("{0}")]
    Socket(#[from] std::io::Error),
}

/// Sends a message of at most `bytes_max`.
pub(super) async fn send(
    stream: &mut Stream,
    message: &impl prost::Message,
    bytes_max: usize,
) -> Result<(), ExchangeError> {
    let mut buffer = BytesMut::new();
    write_message(message, bytes_max, &mut buffer)?;
    stream.write_all(&buffer).await?;
    Ok(stream.flush().await?)
}

/// As `send`, for an encoded message.
pub(super) async fn send_frame(
    stream: &mut Stream,
    payload: &[u8],
    bytes_max: usize,
) -> Result<(), ExchangeError> {
    let mut buffer = BytesMut::new();
    write(payload, bytes_max, &mut buffer)?;
    stream.write_all(&buffer).await?;
    Ok(stream.flush().await?)
}

/// Receives the peer's only message.
pub(super) async fn receive<M: prost::Message + Default>(
    stream: &mut Stream,
    bytes_max: usize,
) -> Result<M, ExchangeError> {
    Ok(M::decode(receive_frame(stream, &mut BytesMut::new(), bytes_max).await?)?)
}

/// Receives the next frame. `buffer` keeps what has arrived of later ones.
pub(super) async fn receive_frame(
    stream: &mut Stream,
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> Result<Bytes, ExchangeError> {
    loop {
        if let Some(payload) = read(buffer, bytes_max)? {
            return Ok(payload);
        }
        if stream.read_buf(buffer).await? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
    }
}
