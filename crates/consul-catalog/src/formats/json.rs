//! Decodes, encodes and measures the JSON of Consul's API.

use std::io;

use serde::de::DeserializeOwned;

pub use super::decoder::{decode, decode_discreetly, decode_request, decode_weakly};

/// Values in a body. Decoding takes up to 700 bytes for each, however short its text is.
pub const VALUES_MAX: usize = 32_768;

/// The number of values in JSON, or up to twice that if it has empty lists and objects.
pub fn count_values(text: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut bytes) = (1, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' if is_in_string => _ = bytes.next(),
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// Decodes a text that this crate has encoded. A restored snapshot may contain any other.
pub fn stored<T: DeserializeOwned + Default>(text: &str) -> T {
    serde_json::from_str(text).unwrap_or_default()
}

/// JSON without spaces.
pub fn encode(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("all maps have texts as keys")
}

/// Measures the value first, because a buffer that grows takes several times the memory.
pub fn encode_large(value: &impl serde::Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(encoded_bytes(value));
    serde_json::to_writer(&mut bytes, value).expect("all maps have texts as keys");
    bytes
}

/// The length of what [`encode`] returns, without the memory for it.
pub fn encoded_bytes(value: &impl serde::Serialize) -> usize {
    struct Counter(usize);
    impl io::Write for Counter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut counter = Counter(0);
    serde_json::to_writer(&mut counter, value).expect("all maps have texts as keys");
    counter.0
}

/// Whether two names of fields are equal, apart from letter case and underscores.
pub fn is_same_name(one: &str, other: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|&byte| byte != b'_').map(|byte| byte.to_ascii_lowercase())
    }
    letters(one).eq(letters(other))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(default, rename_all = "PascalCase")]
    struct Sample {
        lock_delay: u16,
        meta: BTreeMap<String, String>,
        inner: Vec<Sample>,
    }

    #[test]
    fn fields_ignore_case_but_the_keys_of_maps_keep_it() {
        let value = json!({"lock_DELAY": 1, "meta": {"a_B": "c"}, "Inner": {"Meta": null, "x": 1}});
        let meta = BTreeMap::from([("a_B".to_owned(), "c".to_owned())]);
        let expected = Sample { lock_delay: 1, meta, inner: vec![Sample::default()] };
        assert_eq!(decode(value).unwrap(), (expected, vec!["x".to_owned()]));
    }

    #[test]
    fn values_are_counted_outside_of_strings() {
        assert_eq!(count_values(br#"{"a,\"[": [1, {"b": "\\"}], "c": 2}"#), 6);
    }

    #[test]
    fn errors_name_the_field() {
        let error = |value| decode::<Sample>(value).unwrap_err().to_string();
        assert_eq!(
            error(json!({"lockdelay": "1"})),
            "LockDelay: invalid type: string \"1\", expected u16"
        );
        assert_eq!(error(json!({"inner": [[]]})), "Inner[0]: expected one block");
        assert_eq!(
            error(json!({"inner": [{"lockdelay": 1}, {"meta": {"a": 1}}]})),
            r#"Inner[1].Meta["a"]: invalid type: integer `1`, expected a string"#
        );
    }
}
