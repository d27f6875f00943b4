//! Turns bytes into TLS records and back, without IO.
//!
//! It uses the unbuffered interface of rustls, which takes many records at once, and keeps no
//! buffer for an idle connection.

use std::io;

use tokio_rustls::rustls::CommonState;
use tokio_rustls::rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use tokio_rustls::rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use tokio_rustls::rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};

/// Received bytes that rustls cannot use yet: room for its longest handshake message and a record.
pub(super) const INCOMPLETE_BYTES_MAX: usize = 84 << 10;

/// The client's or the server's side of TLS. rustls has no common trait for them.
pub(crate) trait Side {
    type Data;

    fn process<'c, 'i>(&'c mut self, input: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;

    fn state(&self) -> &CommonState;
}

impl Side for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn process<'c, 'i>(&'c mut self, input: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(input)
    }

    fn state(&self) -> &CommonState {
        self
    }
}

impl Side for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn process<'c, 'i>(&'c mut self, input: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(input)
    }

    fn state(&self) -> &CommonState {
        self
    }
}

/// The TLS state of a connection.
pub(super) struct Records<S> {
    pub(super) side: S,
    /// The end of the last input, with which the next one must begin.
    pub(super) incomplete: Vec<u8>,
    /// The peer sends no more data.
    pub(super) is_peer_closed: bool,
}

impl<S: Side> Records<S> {
    pub(super) fn new(side: S) -> Self {
        Self { side, incomplete: Vec::new(), is_peer_closed: false }
    }

    /// Decrypts `input`, and appends its data to `plain`. Appends the messages that TLS itself must
    /// send to `replies`; after an error, that is an alert.
    pub(super) fn open(
        &mut self,
        mut input: &mut [u8],
        plain: &mut Vec<u8>,
        replies: &mut Vec<u8>,
    ) -> io::Result<()> {
        let mut needs_input = false;
        while !needs_input {
            let UnbufferedStatus { mut discard, state } = self.side.process(input);
            match state {
                Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record.map_err(io::Error::other)?;
                        plain.extend_from_slice(record.payload);
                        discard += record.discard;
                    }
                }
                Ok(ConnectionState::EncodeTlsData(message)) => append(message, replies)?,
                Ok(ConnectionState::TransmitTlsData(appended)) => appended.done(),
                Ok(ConnectionState::PeerClosed) => self.is_peer_closed = true,
                Ok(_) => needs_input = true,
                Err(error) => {
                    while self.side.state().wants_write()
                        && let Ok(ConnectionState::EncodeTlsData(alert)) =
                            self.side.process(&mut []).state
                    {
                        append(alert, replies)?;
                    }
                    return Err(io::Error::new(io::ErrorKind::InvalidData, error));
                }
            }
            input = &mut input[discard..];
        }
        if input.len() > INCOMPLETE_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a TLS message is too long"));
        }
        self.incomplete = input.to_vec();
        Ok(())
    }

    /// Encrypts `plain` into `output`, and returns the length of the records.
    pub(super) fn seal(&mut self, plain: &[u8], output: &mut [u8]) -> io::Result<usize> {
        self.write(|mut traffic| traffic.encrypt(plain, output))
    }

    /// Like [`Self::seal`], for the notice that no more data follows.
    pub(super) fn seal_end(&mut self, output: &mut [u8]) -> io::Result<usize> {
        self.write(|mut traffic| traffic.queue_close_notify(output))
    }

    fn write(
        &mut self,
        write: impl FnOnce(WriteTraffic<'_, S::Data>) -> Result<usize, EncryptError>,
    ) -> io::Result<usize> {
        // `open` has handled all other states, and has left nothing to discard.
        match self.side.process(&mut self.incomplete).state.map_err(io::Error::other)? {
            ConnectionState::WriteTraffic(traffic) => write(traffic).map_err(io::Error::other),
            other => Err(io::Error::other(format!("TLS cannot send in the state {other:?}"))),
        }
    }
}

fn append<Data>(mut message: EncodeTlsData<'_, Data>, output: &mut Vec<u8>) -> io::Result<()> {
    // Only a failed attempt reveals the length.
    if let Err(EncodeError::InsufficientSize(size)) = message.encode(&mut []) {
        let start = output.len();
        output.resize(start + size.required_size, 0);
        message.encode(&mut output[start..]).map_err(io::Error::other)?;
    }
    Ok(())
}
