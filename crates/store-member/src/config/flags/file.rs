//! Reads a configuration file in YAML, which includes JSON. Its keys are the names of the flags. TLS
//! flags are grouped under one key for clients and one for peers.
//!
//! The file is parsed twice: first for its structure, then for the text of every value as it was
//! written. A name such as `1.10` or `on` would otherwise become a number or a switch.

use std::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;

use super::table::{Kind, find};
use super::{FlagError, Flags, is_off};

/// The groups whose keys have other names than their flags.
const GROUPS: [&str; 2] = ["discovery-config", "socket-options"];
/// The flags of the keys in those groups. Any other key in them is refused.
const NESTED: [(&str, &str); 15] = [
    ("discovery-config.token", "discovery-token"),
    ("discovery-config.client.endpoints", "discovery-endpoints"),
    ("discovery-config.client.request-timeout", "discovery-request-timeout"),
    ("discovery-config.client.dial-timeout", "discovery-dial-timeout"),
    ("discovery-config.client.keepalive-time", "discovery-keepalive-time"),
    ("discovery-config.client.keepalive-timeout", "discovery-keepalive-timeout"),
    ("discovery-config.client.secure.cert", "discovery-cert"),
    ("discovery-config.client.secure.key", "discovery-key"),
    ("discovery-config.client.secure.cacert", "discovery-cacert"),
    ("discovery-config.client.secure.insecure-transport", "discovery-insecure-transport"),
    (
        "discovery-config.client.secure.insecure-skip-tls-verify",
        "discovery-insecure-skip-tls-verify",
    ),
    ("discovery-config.client.auth.username", "discovery-user"),
    ("discovery-config.client.auth.password", "discovery-password"),
    ("socket-options.reuse-port", "socket-reuse-port"),
    ("socket-options.reuse-address", "socket-reuse-address"),
];

impl Flags {
    /// Reads a configuration file.
    ///
    /// # Errors
    /// Invalid YAML, or the first invalid value.
    pub fn from_file(path: &str, text: &str) -> Result<Self, FlagError> {
        let wrong = |problem: &str| FlagError::File {
            path: path.to_owned(),
            problem: problem.lines().next().unwrap_or_default().to_owned(),
        };
        // etcd ends a line at these characters. Here a comment would swallow the next setting.
        if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
            return Err(wrong("a line ends with U+0085, U+2028 or U+2029; use line feeds"));
        }
        let options = || {
            serde_saphyr::options! {
                strict_booleans: true,
                // A name such as `1234e567` looks like a number that is too large.
                non_finite_float_policy: serde_saphyr::NonFiniteFloatPolicy::PassThrough,
            }
        };
        let Structure(read) = serde_saphyr::from_str_with_options(text, options())
            .map_err(|error| wrong(&error.to_string()))?;
        let mut flags = Self::default();
        if read.is_null() {
            return Ok(flags);
        }
        if !read.is_object() {
            return Err(wrong("expected a mapping of flag names to values"));
        }
        let written = serde_saphyr::with_deserializer_from_str_with_options(
            text,
            options(),
            |deserializer| AsWritten(&read).deserialize(deserializer),
        );
        let Value::Object(keys) = written.map_err(|error| wrong(&error.to_string()))? else {
            return Err(wrong("expected a mapping of flag names to values"));
        };
        for (key, value) in keys {
            match (key.as_str(), value) {
                (
                    group @ ("client-transport-security" | "peer-transport-security"),
                    Value::Object(inner),
                ) => {
                    for (name, value) in inner {
                        let is_text = read[group][&name].is_string();
                        flags.set_from_file(&tls_flag(group, &name), &value, is_text)?;
                    }
                }
                ("client-transport-security" | "peer-transport-security", Value::Null) => {}
                (group @ ("client-transport-security" | "peer-transport-security"), _) => {
                    return Err(wrong(&format!("{group} must be a mapping")));
                }
                (group, value) if GROUPS.contains(&group) => flags.set_nested(group, &value)?,
                (name, value) => flags.set_from_file(name, &value, read[name].is_string())?,
            }
        }
        Ok(flags)
    }

    /// Reads the bytes of a configuration file, which can be UTF-8, or UTF-16 with a byte order mark.
    ///
    /// # Errors
    /// Another encoding, or as [`Flags::from_file`].
    pub fn from_file_bytes(path: &str, bytes: &[u8]) -> Result<Self, FlagError> {
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        if is_malformed {
            let problem = "it is neither UTF-8 nor UTF-16 text; save it as UTF-8".to_owned();
            return Err(FlagError::File { path: path.to_owned(), problem });
        }
        Self::from_file(path, &text)
    }

    fn set_nested(&mut self, path: &str, value: &Value) -> Result<(), FlagError> {
        if let Value::Object(keys) = value {
            return keys
                .iter()
                .try_for_each(|(key, value)| self.set_nested(&format!("{path}.{key}"), value));
        }
        match NESTED.iter().find(|(key, _)| *key == path) {
            Some((_, flag)) => self.set_from_file(flag, value, true),
            None if joined(value).is_none_or(|text| is_off(&text)) => Ok(()),
            None => Err(FlagError::UnsupportedKey(path.to_owned())),
        }
    }

    /// Sets a flag to a value as it was written. `is_text` says whether YAML takes it for text.
    fn set_from_file(&mut self, name: &str, value: &Value, is_text: bool) -> Result<(), FlagError> {
        let Some(flag) = find(name) else {
            self.unknown_keys.push(name.to_owned());
            return Ok(());
        };
        let Some(text) = joined(value) else { return Ok(()) };
        let text = match flag.kind {
            // Go represents a duration as a number of nanoseconds.
            Kind::Duration if !is_text => format!("{text}ns"),
            Kind::Switch => yaml_switch(&text).map_or(text, |is_on| is_on.to_string()),
            _ => text,
        };
        self.set(flag, text)
    }
}

/// The flag of a key in a TLS group.
fn tls_flag(group: &str, key: &str) -> String {
    match (group, key) {
        ("client-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("client-cert-{key}")
        }
        ("client-transport-security", _) => key.to_owned(),
        (_, "allowed-cn" | "allowed-hostname") => format!("peer-cert-{key}"),
        _ => format!("peer-{key}"),
    }
}

/// A value as a flag's text; `None` for null.
fn joined(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Array(values) => {
            Some(values.iter().filter_map(joined).collect::<Vec<_>>().join(","))
        }
        other => Some(other.to_string()),
    }
}

/// The booleans of YAML 1.1, which etcd accepts.
fn yaml_switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "on" => Some(true),
        "n" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// A value without the content of its scalars. `Value` itself refuses an integer beyond 64 bits, which
/// can be a name or a token.
struct Structure(Value);

/// Stands for each scalar that is neither null nor text.
const NUMBER_OR_SWITCH: Value = Value::Bool(true);

impl<'de> Deserialize<'de> for Structure {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(StructureVisitor).map(Self)
    }
}

struct StructureVisitor;

impl<'de> Visitor<'de> for StructureVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_str<E>(self, _: &str) -> Result<Value, E> {
        Ok(Value::String(String::new()))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_i128<E>(self, _: i128) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_u128<E>(self, _: u128) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Value, E> {
        Ok(NUMBER_OR_SWITCH)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(Structure(value)) = items.next_element::<Structure>()? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut values = serde_json::Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            values.insert(key, entries.next_value::<Structure>()?.0);
        }
        Ok(Value::Object(values))
    }
}

/// Reads a value of this structure again, with the text of each scalar as it was written.
struct AsWritten<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for AsWritten<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.0 {
            Value::Null => deserializer.deserialize_ignored_any(IgnoredAny).map(|_| Value::Null),
            Value::Array(_) => deserializer.deserialize_seq(self),
            Value::Object(_) => deserializer.deserialize_map(self),
            _ => deserializer.deserialize_string(self),
        }
    }
}

impl<'de> Visitor<'de> for AsWritten<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the same structure as before")
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::String(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = items.next_element_seed(AsWritten(&self.0[values.len()]))? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut values = serde_json::Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let value = entries.next_value_seed(AsWritten(&self.0[&key]))?;
            values.insert(key, value);
        }
        Ok(Value::Object(values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_says_what_flags_would() {
        let text = "name: a\n# a comment\nheartbeat-interval: 50\npre-vote: false\n\
                    listen-client-urls: http://a:1,http://b:2\ncipher-suites: [x, y]\n\
                    logger: zap\nwal-dir:\nnonsense: 1\n\
                    grpc-keepalive-timeout: 5000000000\nwatch-progress-notify-interval: 90s\n\
                    client-transport-security:\n  cert-file: c\n  client-cert-auth: true\n\
                    peer-transport-security:\n  cert-file: p\n  allowed-cn: [n]\n";
        let flags = Flags::from_file("f", text).expect("good YAML");
        let texts = [
            ("name", "a"),
            ("listen-client-urls", "http://a:1,http://b:2"),
            ("cipher-suites", "x,y"),
            ("grpc-keepalive-timeout", "5000000000ns"),
            ("watch-progress-notify-interval", "90s"),
            ("cert-file", "c"),
            ("peer-cert-file", "p"),
            ("peer-cert-allowed-cn", "n"),
        ];
        for (name, text) in texts {
            assert_eq!(flags.text(name), Some(text), "{name}");
        }
        assert_eq!(flags.number("heartbeat-interval"), Some(50));
        assert_eq!(flags.switch("pre-vote"), Some(false));
        assert_eq!(flags.switch("client-cert-auth"), Some(true));
        assert_eq!(flags.unknown_keys, ["nonsense"]);
        assert_eq!(flags.without_effect, ["logger"]);
        let json = r#"{"name": "b", "peer-transport-security": {"auto-tls": true}}"#;
        let flags = Flags::from_file("f", json).expect("JSON is YAML");
        assert_eq!((flags.text("name"), flags.switch("peer-auto-tls")), (Some("b"), Some(true)));
        for empty in ["", "client-transport-security:\npeer-transport-security: null\n"] {
            assert_eq!(Flags::from_file("f", empty).expect("nothing is set"), Flags::default());
        }
        for text in ["a: [", "- a", "name: a\n b: c: d"] {
            let error = Flags::from_file("f", text).expect_err(text);
            assert!(
                error.to_string().starts_with("--config-file: cannot parse f as YAML or JSON: "),
                "{error}"
            );
            assert!(!error.is_usage());
        }
        let error = Flags::from_file("f", "election-timeout: soon").expect_err("no number");
        assert!(error.to_string().contains("-election-timeout"), "{error}");
    }

    #[test]
    fn nested_keys_are_obeyed_or_refused() {
        let text = "discovery-config:\n  token: t\n  client:\n    endpoints: [a, b]\n    \
                    secure: {insecure-transport: false, server-name: ''}\n\
                    socket-options: {reuse-port: true}\n\
                    client-transport-security: {allowed-cn: [app], trusted-ca-file: ca}\n";
        let flags = Flags::from_file("f", text).expect("good YAML");
        assert_eq!(flags.text("discovery-token"), Some("t"));
        assert_eq!(flags.text("discovery-endpoints"), Some("a,b"));
        assert_eq!(flags.switch("discovery-insecure-transport"), Some(false));
        assert_eq!(flags.without_effect, ["socket-reuse-port"]);
        let config = crate::config::ServerConfig::from_flags(&flags).expect("good flags");
        assert_eq!(config.client_tls.allowed_common_names, ["app"]);
        for wrong in [
            "discovery-config: {client: {secure: {server-name: a}}}",
            "discovery-config: {client: {auth: {password: secret}}}",
            "peer-transport-security: [client-cert-auth: true]",
        ] {
            let error = Flags::from_file("f", wrong).expect_err(wrong).to_string();
            assert!(!error.contains("secret"), "{error}");
        }
        for (key, flag) in NESTED {
            assert!(find(flag).is_some(), "{key} has no class");
        }
    }

    #[test]
    fn texts_stay_as_written_and_switches_have_yamls_spellings() {
        for text in ["7677e4", "1.10", "0123", "on", "0x1F", "1_000", "y", "2026-01-01", "true"] {
            let file = format!("name: {text}\ncipher-suites: [{text}]\nmax-txn-ops: 0x10\n");
            let flags = Flags::from_file("f", &file).expect(text);
            assert_eq!((flags.text("name"), flags.text("cipher-suites")), (Some(text), Some(text)));
            assert_eq!(flags.number("max-txn-ops"), Some(16));
        }
        for (text, is_on) in [("yes", true), ("On", true), ("off", false), ("N", false)] {
            let flags = Flags::from_file("f", &format!("pre-vote: {text}")).expect(text);
            assert_eq!(flags.switch("pre-vote"), Some(is_on), "{text}");
        }
    }

    #[test]
    fn a_token_may_look_like_a_number_beyond_64_bits() {
        let integers =
            ["12345678901234567890123", "-12345678901234567890123", "0xFFFFFFFFFFFFFFFFF"];
        for text in integers.into_iter().chain(["1234e567", ".inf", ".nan"]) {
            let file = format!("initial-cluster-token: {text}");
            let flags = Flags::from_file("f", &file).expect(text);
            assert_eq!(flags.text("initial-cluster-token"), Some(text));
        }
    }

    #[test]
    fn no_comment_swallows_the_next_line() {
        let name = |end| {
            let flags = Flags::from_file("f", &format!("# a comment{end}name: a{end}"));
            flags.ok().map(|flags| flags.value("name").to_owned())
        };
        for end in ["\n", "\r\n", "\r"] {
            assert_eq!(name(end).as_deref(), Some("a"), "{end:?}");
        }
        for end in ["\u{85}", "\u{2028}", "\u{2029}"] {
            assert_eq!(name(end), None, "{end:?}");
        }
    }

    #[test]
    fn files_are_decoded_as_editors_save_them() {
        let text = "name: \u{e9}\r\n";
        let utf16 = |to: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(to).collect::<Vec<u8>>();
        let (little, big) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        let name = |mark: &[u8], text: &[u8]| {
            let flags = Flags::from_file_bytes("f", &[mark, text].concat()).ok()?;
            Some(flags.text("name").map(str::to_owned))
        };
        let read = Some(Some("\u{e9}".to_owned()));
        assert_eq!(name(&[], text.as_bytes()), read);
        assert_eq!(name(&[0xEF, 0xBB, 0xBF], text.as_bytes()), read);
        assert_eq!(name(&[0xFF, 0xFE], &little), read);
        assert_eq!(name(&[0xFE, 0xFF], &big), read);
        // Without its mark, ASCII in UTF-16 is valid UTF-8. It must not pass as an empty file.
        let unmarked: [&[u8]; 2] = [b"a\0:\0 \0b\0\n\0", b"\0a\0:\0 \0b\0\n"];
        for bytes in [&little[..], &big, b"name: \xE9", b"\xFF\xFEa"].into_iter().chain(unmarked) {
            assert_eq!(name(&[], bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn fuzz_configuration_files() {
        let samples = [
            "name: a\nheartbeat-interval: 50\nelection-timeout: 500\npre-vote: no # off\nmax-request-bytes: 9999\n",
            "listen-client-urls: &u http://[::1]:1,unix:///s\nadvertise-client-urls: *u\ncors: ['http://a']\n",
            "initial-cluster: default=http://localhost:2380,b=http://b:2\npeer-transport-security:\n  auto-tls: false\n",
            "memory-budget: 2GiB\nscrub-interval: 1h0.5m\nauto-compaction-retention: '5'\nauth-token-ttl: 9\n",
            "{\"feature-gates\": \"InitialCorruptCheck=true\", \"grpc-keepalive-timeout\": 5000000000}",
        ];
        quorate_fuzz::fuzz(50, &samples, |input| {
            let flags = Flags::from_file_bytes("f", input);
            flags.is_ok_and(|flags| crate::config::ServerConfig::from_flags(&flags).is_ok())
        });
    }
}
