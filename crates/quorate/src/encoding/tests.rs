use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::Deserialize;

use super::*;

type Twice = Option<Option<u8>>;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Wrapped(Option<u8>);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Variant {
    Unit,
    Newtype(Twice),
    Tuple(u8, Twice),
    Struct { field: Twice },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Pair(Twice, Option<Wrapped>);

/// Serde buffers these two before it knows their types.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Only { field: Twice },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    fields: BTreeMap<String, Twice>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Everything {
    variants: Vec<Option<Variant>>,
    keys: BTreeMap<Twice, Pair>,
    tagged: Tagged,
    flattened: Flattened,
    others: (i128, f32, char, String, bytes::Bytes, Ipv4Addr, ()),
}

/// Has `value` at every kind of position.
fn everything(value: Twice) -> Everything {
    let variants = [
        Variant::Unit,
        Variant::Newtype(value),
        Variant::Tuple(1, value),
        Variant::Struct { field: value },
    ];
    let bytes = bytes::Bytes::from_static(b"bytes");
    Everything {
        variants: variants.map(Some).into(),
        keys: [(value, Pair(value, value.map(Wrapped)))].into(),
        tagged: Tagged::Only { field: value },
        flattened: Flattened { fields: [("field".to_owned(), value)].into() },
        others: (i128::MIN, 0.5, 'ü', "text".to_owned(), bytes, Ipv4Addr::LOCALHOST, ()),
    }
}

#[test]
fn a_nil_within_some_is_counted_at_every_position() {
    assert_eq!(write(&mut io::sink(), &everything(Some(None))).unwrap(), HiddenSomes(8));
    assert_eq!(write(&mut io::sink(), &Some(Some(()))).unwrap(), HiddenSomes(2));
    assert!(matches!(encode(&everything(Some(None))), Err(EncodingError::Inexact)));
}

#[test]
fn all_other_values_are_plain_messagepack() {
    for value in [None, Some(Some(7))].map(everything) {
        let bytes = encode(&value).unwrap();
        assert_eq!(*bytes, rmp_serde::to_vec_named(&value).unwrap());
        assert_eq!(decode::<Everything>(&bytes).unwrap(), value);
    }
}

#[test]
fn a_field_that_reads_a_nil_as_some_is_exact() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "some")]
        limit: Twice,
    }
    fn some<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Twice, D::Error> {
        Deserialize::deserialize(input).map(Some)
    }
    for patch in [None, Some(None), Some(Some(7))].map(|limit| Patch { limit }) {
        assert_eq!(decode::<Patch>(&encode(&patch).unwrap()).unwrap(), patch);
    }
}
