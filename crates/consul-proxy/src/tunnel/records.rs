//! Turns bytes into TLS records and back, without IO.
//!
//! The unbuffered interface of rustls does each handshake, and all of TLS 1.2. With TLS 1.3,
//! [`InPlace`] takes over after the handshake.

use std::io::{self, IoSlice};

use rustls::pki_types::CertificateDer;
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus, WriteTraffic,
};
use rustls::{AlertDescription, CipherSuite, HandshakeKind, InvalidMessage, ProtocolVersion};
use tokio_rustls::rustls;

use super::in_place::{InPlace, Opened, record_length};
use super::side::Side;

/// Received bytes that are of no use yet: room for the longest handshake message and a record.
pub(super) const INCOMPLETE_BYTES_MAX: usize = 84 << 10;
/// Room for the headers and tags of one step's records.
pub(super) const OVERHEAD_BYTES_MAX: usize = 1 << 10;

/// The TLS state of a connection.
pub(super) struct Records<S: Side> {
    pub(super) stage: Stage<S>,
    /// `None` during the handshake.
    pub(super) agreed: Option<Agreed>,
    /// The end of the last input, with which the next one must begin.
    pub(super) incomplete: Vec<u8>,
    /// The end of the last record that rustls may see, counted from the start of `incomplete`.
    shown: usize,
    /// The peer sends no more data.
    pub(super) is_peer_closed: bool,
}

pub(super) enum Stage<S: Side> {
    Rustls(Box<S>),
    InPlace(Box<InPlace<S>>),
    Failed,
}

/// The result of a handshake.
pub(super) struct Agreed {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) kind: Option<HandshakeKind>,
    pub(super) suite: Option<CipherSuite>,
}

impl<S: Side> Records<S> {
    pub(super) fn new(side: S) -> Self {
        let stage = Stage::Rustls(Box::new(side));
        Self { stage, agreed: None, incomplete: Vec::new(), shown: 0, is_peer_closed: false }
    }

    /// Decrypts `input`, leaves the data at its start, and returns the data's length. Appends the
    /// messages that TLS itself must send to `replies`; after an error, that is an alert.
    pub(super) fn open(&mut self, input: &mut [u8], replies: &mut Vec<u8>) -> io::Result<usize> {
        // Each early return leaves it failed.
        let (mut stage, mut opened) =
            (std::mem::replace(&mut self.stage, Stage::Failed), Opened::default());
        if let Stage::Rustls(side) = stage {
            stage = self.open_with_rustls(side, input, &mut opened, replies)?;
        }
        match &mut stage {
            Stage::InPlace(keys) => {
                opened = keys.open(input, opened.used, replies).map_err(invalid)?;
            }
            Stage::Rustls(_) => {}
            Stage::Failed => return Err(io::ErrorKind::NotConnected.into()),
        }
        if !opened.is_closed && input.len() - opened.used > INCOMPLETE_BYTES_MAX {
            return Err(invalid(InvalidMessage::HandshakePayloadTooLarge.into()));
        }
        (self.stage, self.incomplete) = (stage, input[opened.used..].to_vec());
        self.is_peer_closed |= opened.is_closed;
        Ok(opened.data)
    }

    /// Shows rustls one record after the other, so that it stops exactly at the handshake's end.
    fn open_with_rustls(
        &mut self,
        mut side: Box<S>,
        input: &mut [u8],
        opened: &mut Opened,
        replies: &mut Vec<u8>,
    ) -> io::Result<Stage<S>> {
        let mut data = Vec::new();
        loop {
            let end = self.shown.min(input.len());
            process(&mut *side, &mut input[..end], opened, &mut data, replies)?;
            let state = side.state();
            if self.agreed.is_none() && !state.is_handshaking() {
                self.agreed = Some(Agreed {
                    certificates: state.peer_certificates().unwrap_or_default().to_vec(),
                    kind: state.handshake_kind(),
                    suite: state.negotiated_cipher_suite().map(|suite| suite.suite()),
                });
                if state.protocol_version() == Some(ProtocolVersion::TLSv1_3) {
                    return Ok(Stage::InPlace(Box::new(InPlace::new(*side).map_err(invalid)?)));
                }
            }
            let Some(length) = input.get(self.shown..).and_then(record_length) else { break };
            self.shown += length;
        }
        self.shown -= opened.used;
        opened.data = data.len();
        input[..data.len()].copy_from_slice(&data);
        Ok(Stage::Rustls(side))
    }

    /// Encrypts the first `length` bytes of `buffer`, which must have one more. Returns the records
    /// as pieces of `buffer` and `frames`. A length of 0 announces the end of the data.
    pub(super) fn seal<'a>(
        &mut self,
        buffer: &'a mut [u8],
        length: usize,
        frames: &'a mut Vec<u8>,
    ) -> io::Result<Vec<IoSlice<'a>>> {
        frames.clear();
        match &mut self.stage {
            Stage::InPlace(keys) if length > 0 => {
                return keys.seal(buffer, length, frames).map_err(invalid);
            }
            Stage::InPlace(keys) => keys.append_alert(AlertDescription::CloseNotify, frames),
            // `open` has handled all other states, and has left nothing to discard.
            Stage::Rustls(side) => {
                match side.process(&mut self.incomplete).state.map_err(invalid)? {
                    ConnectionState::WriteTraffic(traffic) => {
                        write(traffic, &buffer[..length], frames).map_err(io::Error::other)?;
                    }
                    _ => return Err(io::ErrorKind::NotConnected.into()),
                }
            }
            Stage::Failed => return Err(io::ErrorKind::NotConnected.into()),
        }
        Ok(vec![IoSlice::new(frames)])
    }
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Lets rustls work until it needs more input.
fn process(
    side: &mut impl Side,
    input: &mut [u8],
    opened: &mut Opened,
    data: &mut Vec<u8>,
    replies: &mut Vec<u8>,
) -> io::Result<()> {
    loop {
        let UnbufferedStatus { discard, state } = side.process(&mut input[opened.used..]);
        opened.used += discard;
        match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(record) = traffic.next_record().transpose().map_err(invalid)? {
                    data.extend_from_slice(record.payload);
                    opened.used += record.discard;
                }
            }
            Ok(ConnectionState::EncodeTlsData(message)) => append(message, replies)?,
            Ok(ConnectionState::TransmitTlsData(appended)) => appended.done(),
            Ok(ConnectionState::PeerClosed) => opened.is_closed = true,
            Ok(_) => return Ok(()),
            Err(error) => {
                while side.state().wants_write()
                    && let Ok(ConnectionState::EncodeTlsData(alert)) = side.process(&mut []).state
                {
                    append(alert, replies)?;
                }
                return Err(invalid(error));
            }
        }
    }
}

fn write<Data>(
    mut traffic: WriteTraffic<'_, Data>,
    data: &[u8],
    output: &mut Vec<u8>,
) -> Result<(), EncryptError> {
    output.resize(data.len() + OVERHEAD_BYTES_MAX, 0);
    let length = match data {
        [] => traffic.queue_close_notify(output)?,
        data => traffic.encrypt(data, output)?,
    };
    output.truncate(length);
    Ok(())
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
