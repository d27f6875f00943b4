//! The four messages of a login (RFC 5802, section 7).
//!
//! ```text
//! client  n,,n=,r=NONCE                      Claim: a header about binding, no name, a nonce
//! server  r=NONCE+MORE,s=SALT,i=4096         Challenge
//! client  c=HEADER+BINDING,r=NONCE+MORE,p=…  Proof: signs all that came before
//! server  v=…                                signs the same
//! ```

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::verifier::{Key, Secrets, are_equal, decode_key, hash, sign, xor};
use crate::{ITERATIONS_MAX, Verifier};

/// The name of the mechanism without channel binding.
pub const MECHANISM: &str = "SCRAM-SHA-256";
/// Its name with channel binding.
pub const BOUND_MECHANISM: &str = "SCRAM-SHA-256-PLUS";

/// What is wrong with a message of the other side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// It breaks the grammar, or needs an extension.
    #[error("malformed SCRAM message")]
    Syntax,
    /// The header contradicts the mechanism, or the server has not offered that.
    #[error("the client selected an invalid SASL mechanism")]
    Mechanism,
    /// Someone has removed the server's offer of channel binding.
    #[error("the client could bind SCRAM to the channel, but has not received that offer")]
    Downgrade,
    /// The server asks for more than [`ITERATIONS_MAX`].
    #[error("the password has too many rounds of hashing")]
    Iterations,
}

/// A server that waits for the proof.
pub struct Challenge {
    message: String,
    /// The client's first message without its header.
    claim: String,
    /// The first two attributes of a valid proof.
    binding: String,
    nonce: String,
}

impl Challenge {
    /// Answers a client's first message. `certificate_hash` is present if the server has offered
    /// [`BOUND_MECHANISM`].
    ///
    /// # Errors
    /// The message is malformed, or does not fit the offer.
    pub fn new(
        mechanism: &str,
        claim: &[u8],
        certificate_hash: Option<&[u8]>,
        verifier: &Verifier,
        random: &[u8],
    ) -> Result<Self, Malformed> {
        let (flag, claim) = text(claim)?.split_once(",,").ok_or(Malformed::Syntax)?;
        let channel = match (mechanism, flag, certificate_hash) {
            (MECHANISM, "y", Some(_)) => return Err(Malformed::Downgrade),
            (MECHANISM, "n" | "y", _) => &[],
            (BOUND_MECHANISM, "p=tls-server-end-point", Some(hash)) => hash,
            _ => return Err(Malformed::Mechanism),
        };
        // The startup message has named the user.
        let [_, nonce] = attributes(claim, ["n=", "r="])?;
        if !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Malformed::Syntax);
        }
        let nonce = nonce.to_owned() + &BASE64_STANDARD.encode(random);
        let salt = BASE64_STANDARD.encode(&verifier.salt);
        Ok(Self {
            message: format!("r={nonce},s={salt},i={}", verifier.iterations),
            claim: claim.into(),
            binding: BASE64_STANDARD.encode([flag.as_bytes(), b",,", channel].concat()),
            nonce,
        })
    }

    /// What the server sends.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The server's last message, if the proof holds.
    pub fn check(&self, proof: &[u8], verifier: &Verifier) -> Option<String> {
        let (start, proof) = text(proof).ok()?.rsplit_once(",p=")?;
        let signed = format!("{},{},{start}", self.claim, self.message);
        let client_key = xor(decode_key(proof)?, &sign(&verifier.stored_key, &signed));
        let is_of_this_login =
            attributes(start, ["c=", "r="]).ok()? == [&self.binding, &self.nonce];
        (is_of_this_login && verifier.fits(&client_key))
            .then(|| format!("v={}", BASE64_STANDARD.encode(sign(&verifier.server_key, &signed))))
    }
}

/// Whether a client ties its login to the TLS session.
pub enum Binding {
    /// It cannot, or its settings disable it.
    Declined,
    /// It would, but has received no offer. A server that has made one refuses the login.
    NotOffered,
    /// It does, with the [hash](crate::certificate_hash) of the server's certificate.
    Certificate(Vec<u8>),
}

/// A client that waits for the challenge.
pub struct Claim {
    nonce: String,
    binding: Binding,
}

impl Claim {
    /// Begins a login without channel binding.
    pub fn new(random: &[u8]) -> Self {
        Self { nonce: BASE64_STANDARD.encode(random), binding: Binding::Declined }
    }

    /// The same login with another binding.
    #[must_use]
    pub fn with_binding(self, binding: Binding) -> Self {
        Self { binding, ..self }
    }

    /// The mechanism that the client selects.
    pub fn mechanism(&self) -> &'static str {
        if matches!(self.binding, Binding::Certificate(_)) { BOUND_MECHANISM } else { MECHANISM }
    }

    /// What the client sends.
    pub fn message(&self) -> String {
        format!("{}n=,r={}", self.header(), self.nonce)
    }

    fn header(&self) -> &'static str {
        match self.binding {
            Binding::Declined => "n,,",
            Binding::NotOffered => "y,,",
            Binding::Certificate(_) => "p=tls-server-end-point,,",
        }
    }

    /// Answers the challenge with a [prepared](crate::prepare) password.
    ///
    /// # Errors
    /// The challenge is malformed, or too costly.
    pub fn prove(&self, challenge: &[u8], prepared: &str) -> Result<Proof, Malformed> {
        let challenge = text(challenge)?;
        let [nonce, salt, iterations] = attributes(challenge, ["r=", "s=", "i="])?;
        let salt = BASE64_STANDARD.decode(salt).or(Err(Malformed::Syntax))?;
        let iterations: NonZeroU32 = iterations.parse().or(Err(Malformed::Syntax))?;
        if !nonce.starts_with(&self.nonce) {
            return Err(Malformed::Syntax);
        }
        if iterations.get() > ITERATIONS_MAX {
            return Err(Malformed::Iterations);
        }
        let Secrets { client_key, server_key } = Secrets::derive(prepared, &salt, iterations);
        let mut binding = Vec::from(self.header());
        if let Binding::Certificate(hash) = &self.binding {
            binding.extend_from_slice(hash);
        }
        let start = format!("c={},r={nonce}", BASE64_STANDARD.encode(binding));
        let signed = format!("{},{challenge},{start}", &self.message()[self.header().len()..]);
        let proof = BASE64_STANDARD.encode(xor(client_key, &sign(&hash(&client_key), &signed)));
        Ok(Proof { message: format!("{start},p={proof}"), signature: sign(&server_key, &signed) })
    }
}

/// A client that waits for the server's signature.
pub struct Proof {
    message: String,
    signature: Key,
}

impl Proof {
    /// What the client sends.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether the server's last message shows that it has the verifier.
    pub fn is_confirmed_by(&self, message: &[u8]) -> bool {
        let given = text(message).and_then(|it| attributes(it, ["v="])).ok();
        given.and_then(|[it]| decode_key(it)).is_some_and(|it| are_equal(&it, &self.signature))
    }
}

fn text(message: &[u8]) -> Result<&str, Malformed> {
    str::from_utf8(message).or(Err(Malformed::Syntax))
}

/// The values of the first attributes. Optional extensions may follow.
fn attributes<'a, const N: usize>(
    message: &'a str,
    names: [&str; N],
) -> Result<[&'a str; N], Malformed> {
    let values = message.split(',').zip(names).map_while(|(it, name)| it.strip_prefix(name));
    Vec::from_iter(values).try_into().or(Err(Malformed::Syntax))
}
