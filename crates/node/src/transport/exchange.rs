//! Sends and receives the messages of a connection that carries one question and its answer.

use bytes::BytesMut;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::dial::DialError;
use super::frame::{FrameError, read, write_message};
use crate::tls::Stream;

/// Maximum bytes of a question or an answer, with room for later fields.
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

pub(super) async fn send(
    stream: &mut Stream,
    message: &impl prost::Message,
) -> Result<(), ExchangeError> {
    let mut buffer = BytesMut::new();
    write_message(message, MESSAGE_BYTES_MAX, &mut buffer)?;
    stream.write_all(&buffer).await?;
    Ok(stream.flush().await?)
}

pub(super) async fn receive<M: prost::Message + Default>(
    stream: &mut Stream,
) -> Result<M, ExchangeError> {
    let mut buffer = BytesMut::new();
    loop {
        if let Some(payload) = read(&mut buffer, MESSAGE_BYTES_MAX)? {
            return Ok(M::decode(payload)?);
        }
        if stream.read_buf(&mut buffer).await? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
    }
}
