//! Sends and receives the messages of a connection that carries one question and its answer.

use bytes::BytesMut;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::dial::DialError;
use super::frame::{FrameError, read, write_message};
use crate::tls::Stream;

/// Maximum bytes of a short message, with room for later fields.
const MESSAGE_BYTES_MAX: usize = 1024;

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

/// Sends a short message.
pub(super) async fn send(
    stream: &mut Stream,
    message: &impl prost::Message,
) -> Result<(), ExchangeError> {
    send_within(stream, message, MESSAGE_BYTES_MAX).await
}

pub(super) async fn send_within(
    stream: &mut Stream,
    message: &impl prost::Message,
    bytes_max: usize,
) -> Result<(), ExchangeError> {
    let mut buffer = BytesMut::new();
    write_message(message, bytes_max, &mut buffer)?;
    stream.write_all(&buffer).await?;
    Ok(stream.flush().await?)
}

/// Receives the peer's only message, which is short.
pub(super) async fn receive<M: prost::Message + Default>(
    stream: &mut Stream,
) -> Result<M, ExchangeError> {
    receive_within(stream, &mut BytesMut::new(), MESSAGE_BYTES_MAX).await
}

/// Receives the next message. `buffer` keeps what has arrived of later ones.
pub(super) async fn receive_within<M: prost::Message + Default>(
    stream: &mut Stream,
    buffer: &mut BytesMut,
    bytes_max: usize,
) -> Result<M, ExchangeError> {
    loop {
        if let Some(payload) = read(buffer, bytes_max)? {
            return Ok(M::decode(payload)?);
        }
        if stream.read_buf(buffer).await? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
    }
}
