//! Keys and values that are derived from a number, so that they can be checked without a copy.

use anyhow::{Result, bail, ensure};

/// The form of the keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyShape {
    /// Random bytes. This is the hard case, because neighbouring keys share only two or three
    /// bytes.
    Random,
    /// `/registry/...`, as in Kubernetes, with long common prefixes.
    Registry,
    /// `put/` and the number, so that consecutive keys are a range.
    Numbered,
    /// This many keys, which repeat.
    Cycled(u64),
}

/// A family of keys and values.
#[derive(Clone, Copy)]
pub(crate) struct Content {
    pub(crate) shape: KeyShape,
    /// Size of a key. Ignored for numbered and repeating keys.
    pub(crate) key_bytes: usize,
    pub(crate) value_bytes: usize,
}

/// Minimum sizes for distinct keys.
const RANDOM_BYTES_MIN: usize = 8;
const REGISTRY_BYTES_MIN: usize = 56;
const RESOURCES: [&str; 4] = ["configmaps", "events", "pods", "secrets"];
const NAMESPACES: u64 = 500;
/// Makes values differ from keys.
const VALUES: u64 = 0x5bd1_e995_0000_0001;

impl Content {
    /// Fails if the keys would be too short to be distinct.
    pub(crate) fn new(shape: &str, key_bytes: usize, value_bytes: usize) -> Result<Self> {
        let (shape, least) = match shape {
            "random" => (KeyShape::Random, RANDOM_BYTES_MIN),
            "registry" => (KeyShape::Registry, REGISTRY_BYTES_MIN),
            _ => bail!("keys are `random` or `registry`, not `{shape}`"),
        };
        ensure!(key_bytes >= least, "such keys have at least {least} bytes");
        Ok(Self { shape, key_bytes, value_bytes })
    }

    /// The key of a number.
    pub(crate) fn key(&self, number: u64) -> Vec<u8> {
        match self.shape {
            KeyShape::Random => stream(number, self.key_bytes),
            KeyShape::Registry => {
                let resource = RESOURCES[(number % RESOURCES.len() as u64) as usize];
                let namespace = mixed(number) % NAMESPACES;
                let name = mixed(number);
                let mut key = format!("/registry/{resource}/namespace-{namespace:04}/{name:016x}-");
                while key.len() < self.key_bytes {
                    key.push_str(&format!("{:016x}", mixed(name ^ key.len() as u64)));
                }
                key.truncate(self.key_bytes);
                key.into_bytes()
            }
            KeyShape::Numbered => format!("put/{number:012}").into_bytes(),
            KeyShape::Cycled(keys) => format!("key/{:06}", number % keys).into_bytes(),
        }
    }

    pub(crate) fn value(&self, number: u64) -> Vec<u8> {
        stream(number ^ VALUES, self.value_bytes)
    }

    /// Size of a key and its value.
    pub(crate) fn record_bytes(&self) -> u64 {
        (self.key(0).len() + self.value_bytes) as u64
    }
}

/// Incompressible bytes. The first eight are distinct for each seed.
fn stream(seed: u64, bytes: usize) -> Vec<u8> {
    let first = mixed(seed);
    let words = (1..).map(|position: u64| mixed(first.wrapping_add(position << 32)));
    std::iter::once(first).chain(words).flat_map(u64::to_be_bytes).take(bytes).collect()
}

/// Pseudorandom, with distinct results for distinct numbers.
pub(crate) fn mixed(number: u64) -> u64 {
    quorate_fuzz::Random::new(number).number()
}
