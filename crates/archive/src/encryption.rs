//! Encrypts files in the format of [age](https://age-encryption.org/v1). Writing needs only public
//! keys. No error repeats a key, because a secret one may have been given by mistake.
#![allow(deprecated, reason = "age-keygen makes X25519 keys, and age before 1.3 reads no others")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, mpsc};
use std::{fmt, iter};

use age::secrecy::ExposeSecret as _;
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, pq, x25519};
use bytes::Bytes;
use encoding_rs::UTF_8;
use thiserror::Error;

/// The first bytes of every encrypted file.
pub const ENCRYPTION_MARK: &[u8] = b"age-encryption.org/";
/// What encryption adds to a file of up to 128 MiB.
pub const OVERHEAD_BYTES_MAX: usize = 64 << 10;
const RECIPIENTS_MAX: usize = 8;
const KEY_FILE_BYTES_MAX: u64 = 1 << 20;
const SECRET_PREFIX: &str = "AGE-SECRET-KEY-";

#[derive(Debug, Error)]
#[non_exhaustive]
pub enum KeyError {
    /// A secret key stands in place of a public one.
    #[error("this is a secret key: give the public key, which begins with age1")]
    SecretAsRecipient,
    /// A secret key stands in place of a path.
    #[error("this is a secret key: give the name of its file")]
    SecretAsPath,
    /// A public key is mistyped, or their number is wrong.
    #[error("expected 1 to {RECIPIENTS_MAX} public keys of age (age1...), separated by commas")]
    Recipients,
    /// The weaker key would defeat the stronger.
    #[error("post-quantum keys cannot be combined with other keys")]
    Mixed,
    /// A key file cannot be read or written.
    #[error("key file {}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    /// No key file was given.
    #[error("it is encrypted: name the file with its secret key in --backup-key-file")]
    Missing,
    /// The file was encrypted for other keys.
    #[error("wrong key: it was encrypted for none of the keys in {}", .0.display())]
    Wrong(PathBuf),
    /// The encrypted file cannot be read.
    #[error("its encryption header is damaged: {0}")]
    Header(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// Every release of age reads it.
    X25519,
    /// ML-KEM-768 with X25519, since age 1.3.
    PostQuantum,
}

/// Public keys. The secret key of any one of them decrypts a file.
#[derive(Clone)]
pub struct Recipients(Vec<Arc<dyn age::Recipient + Send + Sync>>);

/// Encrypts one file, piece by piece.
pub struct Encryption {
    writer: StreamWriter<Output>,
    written: mpsc::Receiver<Vec<u8>>,
}

/// The library owns its output until the end, but an upload needs each piece at once.
struct Output(mpsc::Sender<Vec<u8>>);

/// The secret keys of a file in the format of `age-keygen`.
pub struct KeyFile {
    path: PathBuf,
    keys: Vec<SecretKey>,
}

enum SecretKey {
    X25519(x25519::Identity),
    PostQuantum(Box<pq::Identity>),
}

impl FromStr for Recipients {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        if text.to_ascii_uppercase().contains(SECRET_PREFIX) {
            return Err(KeyError::SecretAsRecipient);
        }
        let words = || text.split(',').flat_map(str::split_whitespace);
        if !(1..=RECIPIENTS_MAX).contains(&words().count()) {
            return Err(KeyError::Recipients);
        }
        let mut recipients = Self(Vec::new());
        for word in words() {
            match (word.parse::<x25519::Recipient>(), word.parse::<pq::Recipient>()) {
                (Ok(key), _) => recipients.0.push(Arc::new(key)),
                (_, Ok(key)) => recipients.0.push(Arc::new(key)),
                _ => return Err(KeyError::Recipients),
            }
        }
        recipients.encryptor().ok_or(KeyError::Mixed)?;
        Ok(recipients)
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} recipients", self.0.len())
    }
}

impl Recipients {
    fn encryptor(&self) -> Option<Encryptor> {
        Encryptor::with_recipients(self.0.iter().map(|key| &**key as &dyn age::Recipient)).ok()
    }

    /// Begins a file, with a random key of its own.
    pub fn begin(&self) -> Encryption {
        let (output, written) = mpsc::channel();
        let encryptor = self.encryptor().expect("parsing has tried these keys");
        let writer = encryptor.wrap_output(Output(output)).expect("memory takes any bytes");
        Encryption { writer, written }
    }

    /// Encrypts a whole file.
    pub fn encrypt(&self, plain: &[u8]) -> Bytes {
        let mut encryption = self.begin();
        encryption.writer.write_all(plain).expect("memory takes any bytes");
        encryption.finish()
    }
}

impl Encryption {
    /// Returns the next bytes of the encrypted file, which may be none.
    pub fn push(&mut self, plain: &[u8]) -> Bytes {
        self.writer.write_all(plain).expect("memory takes any bytes");
        Vec::from_iter(self.written.try_iter()).concat().into()
    }

    /// Returns its last bytes.
    pub fn finish(self) -> Bytes {
        self.writer.finish().expect("memory takes any bytes");
        Vec::from_iter(self.written.try_iter()).concat().into()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl KeyFile {
    /// Makes a key, in a new file that only its owner can read. Never replaces a file.
    pub fn create(path: &Path, kind: KeyKind) -> Result<Self, KeyError> {
        let key = match kind {
            KeyKind::X25519 => SecretKey::X25519(x25519::Identity::generate()),
            KeyKind::PostQuantum => SecretKey::PostQuantum(pq::Identity::generate().into()),
        };
        let secret = match &key {
            SecretKey::X25519(key) => key.to_string(),
            SecretKey::PostQuantum(key) => key.to_string(),
        };
        let write = || {
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
            writeln!(file, "# public key: {}\n{}", key.public(), secret.expose_secret())
                .and_then(|()| file.sync_all())
                .inspect_err(|_| drop(fs::remove_file(path)))?;
            File::open(path.with_file_name("."))?.sync_all()
        };
        write().map_err(|error| KeyError::File { path: path.to_owned(), error })?;
        Ok(Self { path: path.to_owned(), keys: vec![key] })
    }

    /// Reads one key from each line that is neither empty nor a comment.
    pub fn read(path: &Path) -> Result<Self, KeyError> {
        if path.to_string_lossy().contains(SECRET_PREFIX) {
            return Err(KeyError::SecretAsPath);
        }
        let mut bytes = Vec::new();
        let keys = File::open(path)
            .and_then(|file| file.take(KEY_FILE_BYTES_MAX).read_to_end(&mut bytes))
            .and_then(|_| parse_keys(&UTF_8.decode(&bytes).0).map_err(io::Error::other))
            .map_err(|error| KeyError::File { path: path.to_owned(), error })?;
        Ok(Self { path: path.to_owned(), keys })
    }

    /// The public keys, separated by commas.
    pub fn recipients(&self) -> String {
        Vec::from_iter(self.keys.iter().map(SecretKey::public)).join(",")
    }

    /// Checks the key at once. The reader fails where the file was changed or cut off.
    pub fn decrypt<R: Read>(&self, encrypted: R) -> Result<impl Read + use<R>, KeyError> {
        let keys = self.keys.iter().map(|key| match key {
            SecretKey::X25519(key) => key as &dyn age::Identity,
            SecretKey::PostQuantum(key) => &**key,
        });
        Decryptor::new(encrypted).and_then(|file| file.decrypt(keys)).map_err(|error| match error {
            DecryptError::NoMatchingKeys => KeyError::Wrong(self.path.clone()),
            error => KeyError::Header(error.to_string()),
        })
    }
}

impl SecretKey {
    fn public(&self) -> String {
        match self {
            Self::X25519(key) => key.to_public().to_string(),
            Self::PostQuantum(key) => key.to_public().to_string(),
        }
    }
}

/// Unlike the library's parser, this yields the public keys, and accepts what editors add.
fn parse_keys(text: &str) -> Result<Vec<SecretKey>, String> {
    let mut keys = Vec::new();
    for (number, line) in iter::zip(1.., text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        keys.push(match (line.parse(), line.parse()) {
            (Ok(key), _) => SecretKey::X25519(key),
            (_, Ok(key)) => SecretKey::PostQuantum(Box::new(key)),
            _ => return Err(format!("line {number} is not a secret key of age")),
        });
    }
    if keys.is_empty() { Err("it has no key".into()) } else { Ok(keys) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn key(kind: KeyKind) -> KeyFile {
        KeyFile::create(&tempfile::tempdir().unwrap().path().join("key"), kind).unwrap()
    }

    #[test]
    fn each_recipient_decrypts_a_whole_file_and_no_other_key_does() {
        let plain = "row ".repeat(17_000);
        for kind in [KeyKind::X25519, KeyKind::PostQuantum] {
            let [first, second, other] = [kind; 3].map(key);
            let list = format!(" {},\n{}", first.recipients(), second.recipients());
            let mut encryption = list.parse::<Recipients>().unwrap().begin();
            let beginning = encryption.push(plain.as_bytes());
            let file = [beginning.clone(), encryption.finish()].concat();
            assert!(file.starts_with(ENCRYPTION_MARK) && beginning.len() > 1 << 16);
            assert_eq!(io::read_to_string(second.decrypt(&file[..]).unwrap()).unwrap(), plain);
            assert!(io::read_to_string(first.decrypt(&beginning[..]).unwrap()).is_err());
            assert!(matches!(other.decrypt(&file[..]), Err(KeyError::Wrong(_))));
        }
    }

    #[test]
    fn a_key_file_is_private_and_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let public = KeyFile::create(&path, KeyKind::X25519).unwrap().recipients();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(KeyFile::create(&path, KeyKind::X25519).is_err());
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, format!("\u{feff}{}", text.replace('\n', " \r\n"))).unwrap();
        assert_eq!(KeyFile::read(&path).unwrap().recipients(), public);
        assert!(matches!(text.parse::<Recipients>(), Err(KeyError::SecretAsRecipient)));
        assert!(matches!(KeyFile::read(Path::new(&text)), Err(KeyError::SecretAsPath)));
    }

    #[test]
    fn wrong_lists_of_recipients_are_refused() {
        let public = key(KeyKind::X25519).recipients();
        let mixed = format!("{public},{}", key(KeyKind::PostQuantum).recipients());
        for list in [",", &public[..61], &[public.as_str(); 9].join(","), &mixed] {
            assert!(list.parse::<Recipients>().is_err(), "{list}");
        }
    }

    #[test]
    fn fuzz_keys() {
        let secret = x25519::Identity::generate().to_string();
        let seeds = [format!("# a comment\n\n{}\n", secret.expose_secret()).into_bytes()];
        quorate_fuzz::fuzz(10, &seeds, |input| {
            let text = String::from_utf8_lossy(input);
            parse_keys(&text).is_ok() || text.parse::<Recipients>().is_ok()
        });
    }
}
