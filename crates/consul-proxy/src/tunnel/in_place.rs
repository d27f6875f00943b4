//! The records of TLS 1.3 after the handshake (RFC 8446, section 5), without copies.
//!
//! The interfaces of rustls need two copies each way, which can cost more than the encryption. So it
//! hands over the traffic keys, as it would to a kernel. It still derives each new key.

use std::io::IoSlice;

use ring::aead::{self, Aad, LessSafeKey, Tag, UnboundKey};
use rustls::AlertDescription::{self, CloseNotify, UserCanceled};
use rustls::crypto::cipher::{Iv, Nonce, make_tls13_aad};
use rustls::kernel::KernelConnection;
use rustls::{
    ConnectionTrafficSecrets, ContentType, Error, HandshakeType, InvalidMessage, PeerMisbehaved,
};
use tokio_rustls::rustls;

use super::side::Side;

const HEADER_BYTES: usize = 5;
const CONTENT_BYTES_MAX: usize = 1 << 14;
const RECORD_BYTES_MAX: usize = HEADER_BYTES + CONTENT_BYTES_MAX + 256;
/// The type of the content, and the tag.
const TRAILER_BYTES: usize = 1 + aead::MAX_TAG_LEN;
/// A ticket or a key update.
const MESSAGE_BYTES_MAX: usize = 1 << 16;
/// Well below the limit for AES-GCM, 2^24.5 (section 5.5).
const RECORDS_PER_KEY: u64 = 1 << 23;
/// Up to this length, a copy is cheaper than a write in pieces.
const COPIED_BYTES_MAX: usize = 1024;
/// Its type, its length, and "do not update yours" (section 4.6.3).
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];
const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// The whole length of the record that begins here, if its header is complete.
pub(super) fn record_length(input: &[u8]) -> Option<usize> {
    let &[.., high, low] = input.first_chunk::<HEADER_BYTES>()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])))
}

/// The key of one direction.
struct Key {
    key: LessSafeKey,
    iv: Iv,
    sequence: u64,
}

impl Key {
    fn new((sequence, secrets): (u64, ConnectionTrafficSecrets)) -> Result<Self, Error> {
        use ConnectionTrafficSecrets::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305};
        let unusable = || Error::General("the cipher suite has an unknown kind of key".to_owned());
        let (algorithm, key, iv) = match secrets {
            Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(unusable()),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| unusable())?;
        Ok(Self { key: LessSafeKey::new(key), iv, sequence })
    }

    /// The only source of nonces, so that none is used twice.
    fn next_nonce(&mut self) -> aead::Nonce {
        self.sequence += 1;
        aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, self.sequence - 1).0)
    }

    /// Encrypts content that ends with its type.
    fn seal(&mut self, header: [u8; HEADER_BYTES], typed: &mut [u8]) -> Tag {
        let nonce = self.next_nonce();
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(header), typed);
        tag.expect("it fails only for gigabytes")
    }

    fn append_record(&mut self, kind: ContentType, content: &[u8], output: &mut Vec<u8>) {
        let header = make_tls13_aad(content.len() + TRAILER_BYTES);
        output.extend_from_slice(&header);
        let start = output.len();
        output.extend_from_slice(content);
        output.push(kind.into());
        let tag = self.seal(header, &mut output[start..]);
        output.extend_from_slice(tag.as_ref());
    }
}

/// How far [`InPlace::open`] has come.
#[derive(Default)]
pub(super) struct Opened {
    /// The length of the input's whole records.
    pub(super) used: usize,
    /// The length of their data, which is now at the start of the input.
    pub(super) data: usize,
    pub(super) is_closed: bool,
}

/// An established connection. After an error, it must not be used again.
pub(super) struct InPlace<S: Side> {
    schedule: KernelConnection<S::Data>,
    sending: Key,
    receiving: Key,
    /// The sending key changes before this record. The peer can ask for that at any time.
    renew_at: u64,
    /// The beginning of a message that spans records.
    message: Vec<u8>,
}

impl<S: Side> InPlace<S> {
    /// `side` must have seen no record after its handshake.
    pub(super) fn new(side: S) -> Result<Self, Error> {
        let (secrets, schedule) = side.hand_over()?;
        let (sending, receiving) = (Key::new(secrets.tx)?, Key::new(secrets.rx)?);
        Ok(Self { schedule, sending, receiving, renew_at: RECORDS_PER_KEY, message: Vec::new() })
    }

    /// See [`Records::seal`](super::records::Records::seal).
    pub(super) fn seal<'a>(
        &mut self,
        buffer: &'a mut [u8],
        length: usize,
        frames: &'a mut Vec<u8>,
    ) -> Result<Vec<IoSlice<'a>>, Error> {
        if self.sending.sequence >= self.renew_at {
            self.sending.append_record(ContentType::Handshake, &KEY_UPDATE, frames);
            self.sending = Key::new(self.schedule.update_tx_secret()?)?;
            self.renew_at = RECORDS_PER_KEY;
        }
        if length <= COPIED_BYTES_MAX {
            self.sending.append_record(ContentType::ApplicationData, &buffer[..length], frames);
            return Ok(vec![IoSlice::new(frames)]);
        }
        // The content stays in `buffer`. Headers and trailers go to `frames`.
        let first_header_end = frames.len() + HEADER_BYTES;
        for start in (0..length).step_by(CONTENT_BYTES_MAX) {
            let end = length.min(start + CONTENT_BYTES_MAX);
            let header = make_tls13_aad(end - start + TRAILER_BYTES);
            // The type is encrypted with the content, so it borrows the next byte for a moment.
            let next = std::mem::replace(&mut buffer[end], ContentType::ApplicationData.into());
            let tag = self.sending.seal(header, &mut buffer[start..=end]);
            frames.extend_from_slice(&header);
            frames.push(std::mem::replace(&mut buffer[end], next));
            frames.extend_from_slice(tag.as_ref());
        }
        // After each content come its trailer and the next header.
        let (first, joints) = frames.split_at(first_header_end);
        let contents = buffer[..length].chunks(CONTENT_BYTES_MAX);
        let rest = contents.zip(joints.chunks(TRAILER_BYTES + HEADER_BYTES));
        Ok([first].into_iter().chain(rest.flat_map(<[_; 2]>::from)).map(IoSlice::new).collect())
    }

    pub(super) fn append_alert(&mut self, alert: AlertDescription, output: &mut Vec<u8>) {
        let level = if alert == CloseNotify { WARNING } else { FATAL };
        self.sending.append_record(ContentType::Alert, &[level, alert.into()], output);
    }

    /// Decrypts the whole records from `start` on. After an error, `replies` has its alert.
    pub(super) fn open(
        &mut self,
        input: &mut [u8],
        start: usize,
        replies: &mut Vec<u8>,
    ) -> Result<Opened, Error> {
        self.open_records(input, start).inspect_err(|error| {
            let alert = match error {
                Error::AlertReceived(_) => return,
                Error::DecryptError => AlertDescription::BadRecordMac,
                Error::PeerSentOversizedRecord => AlertDescription::RecordOverflow,
                _ => AlertDescription::UnexpectedMessage,
            };
            self.append_alert(alert, replies);
        })
    }

    fn open_records(&mut self, input: &mut [u8], start: usize) -> Result<Opened, Error> {
        let mut opened = Opened { used: start, ..Opened::default() };
        while let Some(length) = record_length(&input[opened.used..]) {
            if length > RECORD_BYTES_MAX {
                return Err(Error::PeerSentOversizedRecord);
            }
            let header = make_tls13_aad(length - HEADER_BYTES);
            if !input[opened.used..].starts_with(&header) {
                return Err(InvalidMessage::InvalidContentType.into());
            }
            // While it decrypts, ring moves the content down to the end of the earlier data.
            let Some(span) = input.get_mut(opened.data..opened.used + length) else { break };
            let (nonce, gap) = (self.receiving.next_nonce(), opened.used - opened.data);
            let padded = (self.receiving.key)
                .open_within(nonce, Aad::from(header), span, gap + HEADER_BYTES..)
                .map_err(|_| Error::DecryptError)?;
            opened.used += length;
            match self.interpret(padded)? {
                Some(data) => opened.data += data,
                // Whatever follows the end is ignored (section 6.1).
                None => return Ok(Opened { used: input.len(), is_closed: true, ..opened }),
            }
        }
        Ok(opened)
    }

    /// Returns the length of the data in a decrypted record, or `None` for the end of all data.
    fn interpret(&mut self, padded: &[u8]) -> Result<Option<usize>, Error> {
        if padded.len() > CONTENT_BYTES_MAX + 1 {
            return Err(Error::PeerSentOversizedRecord);
        }
        let length = padded.iter().rposition(|&byte| byte != 0);
        let length = length.ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        match (ContentType::from(padded[length]), &padded[..length]) {
            (ContentType::Handshake, part @ [_, ..]) => self.take_messages(part).map(|()| Some(0)),
            _ if !self.message.is_empty() => {
                Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into())
            }
            (ContentType::ApplicationData, _) => Ok(Some(length)),
            (ContentType::Alert, &[_level, alert]) => match alert.into() {
                CloseNotify => Ok(None),
                UserCanceled => Ok(Some(0)),
                fatal => Err(Error::AlertReceived(fatal)),
            },
            _ => Err(InvalidMessage::InvalidContentType.into()),
        }
    }

    fn take_messages(&mut self, part: &[u8]) -> Result<(), Error> {
        self.message.extend_from_slice(part);
        let mut rest = &self.message[..];
        while let &[kind, high, middle, low, ref after @ ..] = rest {
            let length = u32::from_be_bytes([0, high, middle, low]) as usize;
            if length > MESSAGE_BYTES_MAX {
                return Err(InvalidMessage::HandshakePayloadTooLarge.into());
            }
            let Some((body, following)) = after.split_at_checked(length) else { break };
            match (HandshakeType::from(kind), body) {
                (HandshakeType::NewSessionTicket, _) => S::keep_ticket(&mut self.schedule, body)?,
                // Nothing may follow under the old key.
                (HandshakeType::KeyUpdate, &[request @ (0 | 1)]) if following.is_empty() => {
                    self.receiving = Key::new(self.schedule.update_rx_secret()?)?;
                    self.renew_at = if request == 1 { 0 } else { self.renew_at };
                }
                _ => return Err(InvalidMessage::UnexpectedMessage("after the handshake").into()),
            }
            rest = following;
        }
        if rest.len() < self.message.len() {
            self.message = rest.to_vec();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rustls::client::UnbufferedClientConnection as Client;
    use rustls::server::UnbufferedServerConnection as Server;

    use super::*;
    use crate::test_authority::Authority;
    use crate::tunnel::records::Stage;

    fn connect() -> (Box<InPlace<Client>>, Box<InPlace<Server>>) {
        let web = Authority::new().credentials("web");
        let (client, server) = crate::tunnel::tests::connect(&web.new_client(), &web);
        match (client.stage, server.stage) {
            (Stage::InPlace(client), Stage::InPlace(server)) => (client, server),
            _ => panic!("TLS 1.3 is handed over"),
        }
    }

    /// Each record ends with its type, or with padding.
    fn receive(records: &[&[u8]]) -> Result<Vec<u8>, Error> {
        let ((mut client, mut server), mut wire) = (connect(), Vec::new());
        for (&last, content) in records.iter().filter_map(|record| record.split_last()) {
            client.sending.append_record(last.into(), content, &mut wire);
        }
        server.open_records(&mut wire, 0).map(|opened| wire[..opened.data].to_vec())
    }

    #[test]
    fn only_data_before_the_end_reaches_the_application() {
        let records: [&[u8]; _] =
            [b"a\0\x17\0\0", b"\x17", &[1, 90, 21], b"b\x17", &[1, 0, 21], b"c\x17"];
        assert_eq!(receive(&records).unwrap(), b"a\0b");
        assert_eq!(receive(&[&[24, 0, 22], &[0, 1, 0, 22]]).unwrap(), b"");
    }

    #[test]
    fn malformed_records_are_refused() {
        let cases: [(&[&[u8]], &str); _] = [
            (&[&[0, 0]], "IllegalTlsInnerPlaintext"),
            (&[&[23; CONTENT_BYTES_MAX + 2]], "Oversized"),
            (&[&[23; RECORD_BYTES_MAX]], "Oversized"),
            (&[&[1, 20]], "InvalidContentType"),
            (&[&[22]], "InvalidContentType"),
            (&[&[1, 0, 0, 21]], "InvalidContentType"),
            (&[&[1, 49, 21]], "AccessDenied"),
            (&[&[24, 22], b"a\x17"], "Interleaved"),
            (&[&[4, 2, 0, 0, 22]], "TooLarge"),
            (&[&[4, 0, 0, 0, 22]], "from a client"),
            (&[&[24, 0, 0, 1, 2, 22]], "UnexpectedMessage"),
            (&[&[24, 0, 0, 1, 0, 24, 22]], "UnexpectedMessage"),
            (&[&[24, 0, 0, 1, 0, 22], b"old key\x17"], "DecryptError"),
        ];
        for (records, reason) in cases {
            let error = format!("{:?}", receive(records));
            assert!(error.contains(reason), "{reason}: {error}");
        }
    }

    #[test]
    fn a_changed_or_repeated_record_is_refused() {
        let ((mut client, mut server), mut wire) = (connect(), Vec::new());
        client.seal(&mut [7; 2], 1, &mut wire).unwrap();
        for index in 0..wire.len() {
            let mut changed = [&wire[..], &[0; 256]].concat();
            changed[index] ^= 1;
            changed.truncate(record_length(&changed).unwrap());
            assert!(server.open_records(&mut changed, 0).is_err(), "byte {index}");
            server.receiving.sequence = 0;
        }
        assert_eq!(server.open_records(&mut wire.clone(), 0).unwrap().data, 1);
        assert!(server.open_records(&mut wire, 0).is_err());
    }

    #[test]
    fn a_key_changes_when_it_is_worn_and_on_request() {
        let ((mut client, mut server), mut wire) = (connect(), Vec::new());
        (client.sending.sequence, server.receiving.sequence) = (RECORDS_PER_KEY, RECORDS_PER_KEY);
        for _ in 0..2 {
            client.seal(&mut [7; 2], 1, &mut wire).unwrap();
            assert_eq!(client.sending.sequence, 1);
            client.take_messages(&[24, 0, 0, 1, 1]).unwrap();
        }
        assert_eq!(server.open_records(&mut wire, 0).unwrap().data, 2);
    }

    #[test]
    fn fuzz_records_after_the_handshake() {
        let (mut client, _) = connect();
        let ticket = [4, 0, 0, 14, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 1, 7, 0, 0, 22];
        let samples: [&[u8]; _] =
            [&[23, 3, 3, 0, 1, 23], &[1, 0, 21], &[24, 0, 0, 1, 1, 22], &ticket];
        quorate_fuzz::fuzz(2, &samples, |input| {
            let forged = client.open_records(&mut input.to_vec(), 0);
            assert!(!forged.is_ok_and(|opened| opened.used > 0));
            client.message.clear();
            client.interpret(input).is_ok()
        });
    }
}
