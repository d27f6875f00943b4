//! `crypt` and `gen_salt`, in the formats of crypt(3).
//!
//! The libraries have no checkpoints, so the limits below keep a call to about a second.

use base64::Engine;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use md5::{Digest, Md5};
use quorate_sql_types::{Result, SqlError, SqlState, Value, work};
use sha_crypt::Params;

use crate::call::Call;
use crate::scalar::random::random_bytes;

const BLOWFISH_COST_MAX: u32 = 14;
/// For passwords of under 64 bytes. Each further 64 bytes count as another round.
const SHA_ROUNDS_MAX: usize = 2_000_000;
/// SHA-crypt takes quadratic time in this length. Blowfish ignores all after 72 bytes.
const PASSWORD_BYTES_MAX: usize = 4096;
const MD5_ROUNDS: u32 = 1000;
/// The work of one round, for the supervisor that moves long statements aside.
const STEPS_PER_BLOWFISH_ROUND: usize = 4096;
const STEPS_PER_HASH_ROUND: usize = 32;

const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const BLOWFISH_BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

#[derive(Clone, Copy)]
enum Sha {
    Bits256,
    Bits512,
}

impl Sha {
    fn prefix(self) -> &'static str {
        match self {
            Self::Bits256 => "$5$",
            Self::Bits512 => "$6$",
        }
    }
}

fn invalid_salt() -> SqlError {
    SqlError::invalid_parameter("invalid salt")
}

fn too_costly(limit: std::fmt::Arguments<'_>) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("crypt allows at most {limit}"))
}

fn no_des() -> SqlError {
    SqlError::unsupported("hashing passwords with DES")
        .with_hint("The salt must begin with $1$, $2a$, $5$ or $6$.")
}

/// `setting` is a salt, or a whole hash that begins with its salt.
pub(super) fn crypt(password: &str, setting: &str) -> Result<String> {
    if setting.starts_with("$2a$") || setting.starts_with("$2x$") && password.is_ascii() {
        return blowfish(password.as_bytes(), setting);
    }
    if password.len() > PASSWORD_BYTES_MAX {
        return Err(too_costly(format_args!("{PASSWORD_BYTES_MAX} bytes in a password")));
    }
    match setting.split_at_checked(3) {
        Some(("$1$", salt)) => md5(password.as_bytes(), salt),
        Some(("$5$", options)) => sha(Sha::Bits256, password.as_bytes(), options),
        Some(("$6$", options)) => sha(Sha::Bits512, password.as_bytes(), options),
        Some(("$2x", _)) => Err(SqlError::unsupported("$2x$ for passwords beyond ASCII")),
        _ if setting.len() < 2 => Err(invalid_salt()),
        _ => Err(no_des()),
    }
}

/// The setting is `$2a$`, two digits of cost, `$`, and 22 characters of salt.
fn blowfish(password: &[u8], setting: &str) -> Result<String> {
    let cost = match setting.as_bytes()[4..] {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9', b'$', ..] => {
            u32::from((tens - b'0') * 10 + (ones - b'0'))
        }
        _ => return Err(invalid_salt()),
    };
    let salt = setting.get(7..29).and_then(|salt| BLOWFISH_BASE64.decode(salt).ok());
    let salt: [u8; 16] = salt.and_then(|salt| salt.try_into().ok()).ok_or_else(invalid_salt)?;
    if !(4..=31).contains(&cost) {
        return Err(invalid_salt());
    }
    if cost > BLOWFISH_COST_MAX {
        return Err(too_costly(format_args!("the cost {BLOWFISH_COST_MAX} for Blowfish")));
    }
    work::spend(STEPS_PER_BLOWFISH_ROUND << cost);
    // The key includes the zero that ends a string in C.
    let key = Vec::from_iter(password.iter().copied().chain([0]).take(72));
    let hash = bcrypt::bcrypt(cost, salt, &key);
    Ok([&setting[..7], &BLOWFISH_BASE64.encode(salt), &BLOWFISH_BASE64.encode(&hash[..23])]
        .concat())
}

/// Poul-Henning Kamp's scheme for FreeBSD.
fn md5(password: &[u8], salt: &str) -> Result<String> {
    let salt = salt.split('$').next().unwrap_or_default();
    let salt = salt.get(..salt.len().min(8)).ok_or_else(invalid_salt)?;

    // The first digest depends on the length of the password in two ways.
    let alternate = Md5::digest([password, salt.as_bytes(), password].concat());
    let mut first = [password, b"$1$", salt.as_bytes()].concat();
    first.extend(alternate.iter().cycle().take(password.len()));
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        first.push(if password.len() >> bit & 1 == 1 { 0 } else { password[0] });
    }

    let mut digest = Md5::digest(first);
    for round in 0..MD5_ROUNDS {
        work::spend(STEPS_PER_HASH_ROUND * (1 + password.len() / 64));
        let mut parts = [&digest[..], salt.as_bytes(), password, password];
        if round % 3 == 0 {
            parts[1] = &[];
        }
        if round % 7 == 0 {
            parts[2] = &[];
        }
        if round % 2 == 1 {
            parts.swap(0, 3);
        }
        digest = Md5::digest(parts.concat());
    }
    let order = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11];
    Ok(format!("$1${salt}${}", encode(&order.map(|place: usize| digest[place]))))
}

/// Ulrich Drepper's scheme. The options are an optional `rounds=N$`, and the salt.
fn sha(variant: Sha, password: &[u8], options: &str) -> Result<String> {
    let (rounds, salt) = match options.strip_prefix("rounds=") {
        Some(rest) => parse_rounds(rest).map(|(rounds, salt)| (Some(rounds), salt))?,
        None => (None, options),
    };
    let salt = salt.split('$').next().unwrap_or_default();
    let salt = &salt[..salt.ceil_char_boundary(16)];
    if let Some(other) = salt.chars().find(|c| !c.is_ascii_alphanumeric() && !"./".contains(*c)) {
        return Err(SqlError::invalid_parameter(format!(
            "invalid character in salt string: \"{other}\""
        )));
    }

    let count = rounds.unwrap_or(Params::RECOMMENDED_ROUNDS);
    let weighted = count as usize * (1 + password.len() / 64);
    if weighted > SHA_ROUNDS_MAX {
        return Err(too_costly(format_args!(
            "{SHA_ROUNDS_MAX} rounds of SHA, and fewer for long passwords"
        )));
    }
    work::spend(STEPS_PER_HASH_ROUND * weighted);
    let params = Params::new(count).expect("the rounds are clamped");
    let digest = match variant {
        Sha::Bits256 => sha_crypt::sha256_crypt(password, salt.as_bytes(), params).to_vec(),
        Sha::Bits512 => sha_crypt::sha512_crypt(password, salt.as_bytes(), params).to_vec(),
    };

    // Each group takes a byte from each third of the digest, and the groups rotate.
    let third = digest.len() / 3;
    let groups = (0..third).flat_map(|group| {
        let mut places = [group, group + third, group + 2 * third];
        match variant {
            Sha::Bits256 => places.rotate_right(group % 3),
            Sha::Bits512 => places.rotate_left(group % 3),
        }
        places
    });
    let shuffled =
        Vec::from_iter(groups.chain((3 * third..digest.len()).rev()).map(|place| digest[place]));
    let rounds = rounds.map(|rounds| format!("rounds={rounds}$")).unwrap_or_default();
    Ok(format!("{}{rounds}{salt}${}", variant.prefix(), encode(&shuffled)))
}

/// Returns the nearest permitted number, and the text after its `$`.
fn parse_rounds(text: &str) -> Result<(u32, &str)> {
    let malformed = || SqlError::new(SqlState::SYNTAX_ERROR, "could not parse salt options");
    let (digits, rest) = text.split_once('$').ok_or_else(malformed)?;
    let rounds: i64 =
        if digits.is_empty() { 0 } else { digits.parse().map_err(|_| malformed())? };
    Ok((rounds.clamp(Params::ROUNDS_MIN.into(), Params::ROUNDS_MAX.into()) as u32, rest))
}

/// Writes each three bytes as a number in base 64, the lowest digit first.
fn encode(bytes: &[u8]) -> String {
    let digits = bytes.chunks(3).flat_map(|group| {
        let number = group.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
        (0..=group.len()).map(move |digit| char::from(ALPHABET[number >> (6 * digit) & 63]))
    });
    digits.collect()
}

pub(super) fn gen_salt(call: &mut Call<'_>) -> Result<Value> {
    let wanted = call.optional_int(1).filter(|rounds| *rounds != 0);
    let rounds = |default: u32, least: u32, most: u32| {
        let rounds = u32::try_from(wanted.unwrap_or(default.into())).ok();
        let rounds = rounds.filter(|rounds| (least..=most).contains(rounds));
        rounds.ok_or_else(|| SqlError::invalid_parameter("gen_salt: Incorrect number of rounds"))
    };
    let random = random_bytes(call, 16)?;
    let sha = |variant: Sha| {
        let rounds = rounds(Params::RECOMMENDED_ROUNDS, Params::ROUNDS_MIN, Params::ROUNDS_MAX);
        rounds
            .map(|rounds| format!("{}rounds={rounds}${}", variant.prefix(), encode(&random[..12])))
    };
    Ok(Value::from(match &*call.text(0)?.to_ascii_lowercase() {
        "bf" => format!("$2a${:02}${}", rounds(6, 4, 31)?, BLOWFISH_BASE64.encode(&random)),
        "md5" => rounds(MD5_ROUNDS, MD5_ROUNDS, MD5_ROUNDS)
            .map(|_| format!("$1${}", encode(&random[..6])))?,
        "sha256crypt" => sha(Sha::Bits256)?,
        "sha512crypt" => sha(Sha::Bits512)?,
        "des" | "xdes" => return Err(no_des()),
        _ => return Err(SqlError::invalid_parameter("gen_salt: Unknown salt algorithm")),
    }))
}
