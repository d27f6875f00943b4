use std::hash::{BuildHasher, RandomState};

use quorate_fuzz::{Random, fuzz};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{Collation, EnumLabel, Type, Value, codec};

use crate::samples::{SAMPLES, read, texts, values, written};

const ORDERS: [Order; 4] = [
    Order::ASC,
    Order::DESC,
    Order { nulls_first: true, ..Order::ASC },
    Order { nulls_first: false, ..Order::DESC },
];

fn key_of(value: &Value, order: Order) -> Vec<u8> {
    written(|out| key::encode(value, order, out))
}

fn row_of(value: &Value) -> Vec<u8> {
    written(|out| codec::encode(value, out))
}

/// Checks that `a` survives both forms, and that keys and hashes agree with the order.
pub(crate) fn check(a: &Value, b: &Value, ty: Type) {
    let row = [row_of(a), row_of(b)].concat();
    let (mut decoded, mut skipped) = (&row[..], &row[..]);
    assert!(codec::decode(&mut decoded).unwrap().is_identical(a), "{a:?}");
    codec::skip(&mut skipped).unwrap();
    assert_eq!([decoded, skipped], [&row_of(b); 2]);

    for order in ORDERS {
        let (first, second) = (key_of(a, order), key_of(b, order));
        let reversed =
            if a.is_null() || b.is_null() { order.nulls_first } else { order.descending };
        assert_eq!(first.cmp(&second), if reversed { b.cmp(a) } else { a.cmp(b) }, "{a:?} {b:?}");
        assert_eq!(second.starts_with(&first), a == b, "{a:?} {b:?}");
        let mut rest = &[&first[..], &second].concat()[..];
        let back = key::decode(&mut rest, ty, order).unwrap();
        assert!(
            if key::is_lossy(ty) { back == *a } else { back.is_identical(a) },
            "{a:?} {back:?}"
        );
        assert_eq!(rest, second);
    }
    let hasher = RandomState::new();
    assert!(a != b || hasher.hash_one(a) == hasher.hash_one(b), "{a:?} {b:?}");
}

#[test]
fn values_keys_and_hashes_follow_the_order_of_sql() {
    for &(ty, samples) in SAMPLES {
        let mut groups = Vec::from_iter(samples.split('<').map(|equal| values(equal, ty)));
        groups.push(vec![Value::Null]);
        let ranked = || {
            groups
                .iter()
                .zip(0..)
                .flat_map(|(group, rank)| group.iter().zip(std::iter::repeat(rank)))
        };
        for (a, rank_a) in ranked() {
            for (b, rank_b) in ranked() {
                assert_eq!(a.cmp(b), i32::cmp(&rank_a, &rank_b), "{a:?} {b:?}");
                check(a, b, ty);
            }
        }
    }
}

#[test]
fn a_label_fits_between_any_two() {
    let random = &mut Random::new(1);
    // New labels go to the start, behind the first, to the end, or anywhere.
    for habit in 0..4 {
        let mut keys = Vec::<Vec<u8>>::new();
        for count in 0..600 {
            let place = [0, count.min(1), count, random.below(count + 1)][habit];
            let [before, after] = [keys[..place].last(), keys.get(place)].map(|it| Some(&it?[..]));
            keys.insert(place, EnumLabel::key_between(before, after));
        }
        assert!(keys.is_sorted_by(|a, b| a < b), "{habit}");
        assert!(keys.iter().all(|key| key.len() <= [121, 121, 3, 9][habit]), "{habit}");
    }
}

/// These bytes are on users' disks. A change needs a new version.
#[test]
fn version_1_keeps_its_bytes() {
    let line = |name: String, value: Value| {
        format!(
            "{name} row {} key {}\n",
            hex::encode(row_of(&value)),
            hex::encode(key_of(&value, Order::ASC))
        )
    };
    let mut found =
        line("record".into(), Value::record([Type::INT4; 2], vec![1.into(), Value::Null]));
    for &(ty, samples) in SAMPLES {
        found.extend(
            texts(samples).into_iter().map(|text| line(format!("{ty:?} {text:?}"), read(text, ty))),
        );
    }
    let label = Value::Enum(quorate_sql_types::EnumValue {
        ty: Type::of_enum(16_384),
        key: [16, 1].into(),
    });
    check(&label, &Value::Null, Type::of_enum(16_384));
    found += &line("enum".into(), label);
    found += &line(
        "named record".into(),
        Value::named_record(["a".into()], [Type::INT4], vec![1.into()]),
    );
    found += &line("json".into(), read("[ 1]", Type::JSON));
    let in_lower_case = Collation::C.in_lower_case(Collation::C);
    found += &line("collated".into(), in_lower_case.collate(&"A".into()));
    found += &line("xml".into(), read("<a/>", Type::XML));
    found += &line("jsonpath".into(), read("$.a", Type::JSONPATH));
    for ty in [Type::LQUERY, Type::LTXTQUERY] {
        found += &format!("{} row {}\n", ty.name(), hex::encode(row_of(&read("a", ty))));
    }
    let (document, array) =
        (read(r#"{"a": [1.0, {"b": "c"}]}"#, Type::JSONB), read("{1,NULL}", Type::INT4_ARRAY));
    for (class, value) in [
        (TermClass::Jsonb, &document),
        (TermClass::JsonbPath, &document),
        (TermClass::Array, &array),
        (TermClass::Pairs, &read("a=>b, c=>NULL", Type::HSTORE)),
    ] {
        let hashes =
            class.terms(value).into_iter().map(|term| u64::from_be_bytes(term.try_into().unwrap()));
        found += &format!("terms {class:?} {:x?}\n", Vec::from_iter(hashes));
    }
    assert!(found == include_str!("version-1.txt"), "the bytes are now:\n{found}");
}

#[test]
fn every_tag_of_a_value_has_a_sample() {
    // Readers can skip this tag, but no value has it.
    const SPARE: u8 = 0x2A;
    // Higher tags hold a short text or a small number.
    for tag in (0..0x40).filter(|tag| *tag != SPARE) {
        let is_used = codec::skip(&mut &[tag, 0, 0, 0][..]).is_ok();
        let has_sample = include_str!("version-1.txt").contains(&format!(" row {tag:02x}"));
        assert_eq!(is_used, has_sample || row_of(&Value::Null) == [tag], "{tag:#x}");
    }
}

#[test]
fn a_newer_version_is_refused_by_its_number() {
    assert_eq!(codec::check_version(1), Ok(()));
    assert!(codec::check_version(2).unwrap_err().message.contains("version 2"));
}

#[test]
fn fuzz_damaged_rows_and_keys() {
    for &(ty, samples) in SAMPLES {
        let values = values(samples, ty);
        let keys = Vec::from_iter(values.iter().map(|value| key_of(value, Order::DESC)));
        fuzz(10, &keys, |mut bytes| key::decode(&mut bytes, ty, Order::DESC).is_ok());
        fuzz(10, &Vec::from_iter(values.iter().map(row_of)), |mut bytes| {
            let mut skipped = bytes;
            let has_end = codec::skip(&mut skipped).is_ok();
            // Few bytes can hold the megabytes of padding of a `character`.
            let may_be_large =
                bytes.windows(5).any(|it| matches!(it, [0x35, _, 0x80..=0xFF, 0x80..=0xFF, _]));
            let is_valid = !may_be_large && codec::decode(&mut bytes).is_ok();
            assert!(!is_valid || (has_end && skipped == bytes));
            is_valid
        });
    }
}

#[test]
fn decoding_in_place_agrees_with_decoding() {
    let mut place = Value::Null;
    for value in
        SAMPLES.iter().flat_map(|(ty, all)| all.split('<').flat_map(|equal| values(equal, *ty)))
    {
        let mut bytes = Vec::new();
        codec::encode(&value, &mut bytes);
        let mut input = &bytes[..];
        codec::decode_into(&mut input, &mut place).unwrap();
        assert!(place.is_identical(&value) && input.is_empty(), "{value:?}");
        assert!(
            codec::decode_into(&mut &bytes[..bytes.len() - 1], &mut place).is_err(),
            "{value:?}"
        );
    }
}

#[test]
fn the_hash_of_a_number_ignores_zeros_beyond_64_and_128_bits() {
    let hasher = RandomState::new();
    for number in ["0.", "-1200.", "0.05", "18446744073709551615.", "18446744073709551616."] {
        let hashes = [0, 1, 18, 25, 50].map(|zeros| {
            hasher.hash_one(values(&format!("{number}{}", "0".repeat(zeros)), Type::NUMERIC))
        });
        assert_eq!(hashes, [hashes[0]; 5], "{number}");
    }
}
