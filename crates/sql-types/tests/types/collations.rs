//! What indexes store of collations, and the names of locales.

use quorate_fuzz::{Random, fuzz};
use quorate_sql_types::collation::{icu_language_tag, uncollate};
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{Collation, Type, Value};

use crate::samples::written;

/// The stored form of some collations, with a checksum of their keys and their case.
const VERSION_1: [(&str, u64); 7] = [
    ("1 C ascii bytes", 0xAE51_F3D0_2DFB_9CCD),
    ("1 C simple lower", 0x0F82_5952_F445_1BF3),
    ("1 und icu:und bytes", 0xDCC6_D750_02A6_72CF),
    ("1 und-u-ks-level1 icu:und order", 0xC332_A941_E0F6_0EF9),
    ("1 de-u-co-phonebk-kn-true icu:und bytes", 0xC48B_805F_3579_5EA8),
    ("1 tr icu:tr bytes", 0xA8AA_BD7F_AC22_B89E),
    ("1 sv-SE-u-ka-shifted-ks-level4-kv-symbol libc:und bytes", 0xAC25_7D76_6AAB_90E0),
];

fn key_of(collation: Collation, text: &str, order: Order) -> Vec<u8> {
    written(|out| key::encode(&collation.collate(&text.into()), order, out))
}

/// FNV-1a of the keys and the case of all characters before Hangul, and of a sample of the others.
fn checksum(collation: Collation) -> u64 {
    let characters = ('\u{1}'..'\u{3400}').chain(('\u{3400}'..=char::MAX).step_by(97));
    let mut sum = 0xCBF2_9CE4_8422_2325_u64;
    for chunk in Vec::from_iter(characters).chunks(16) {
        let text = String::from_iter(chunk);
        let cases = [collation.lower(&text), collation.upper(&text), collation.fold(&text)];
        for byte in key_of(collation, &text, Order::ASC).into_iter().chain(cases.concat().bytes()) {
            sum = (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01B3);
        }
    }
    sum
}

/// If an update of a library fails here, existing indexes would miss rows. See `collation::VERSION`.
#[test]
fn keys_and_case_are_those_of_version_1() {
    let found = VERSION_1.map(|(form, _)| {
        let collation: Collation = form.parse().unwrap();
        assert_eq!(collation.to_string(), form);
        (form, checksum(collation))
    });
    assert_eq!(found, VERSION_1);
}

#[test]
fn keys_sort_as_collated_values_do_and_return_their_text() {
    const PARTS: [&str; 12] = ["a", "A", "ä", "a\u{308}", "ß", "ss", "İ", "ı", " ", "-", "9", "10"];
    let random = &mut Random::new(1);
    for (form, _) in VERSION_1 {
        let collation: Collation = form.parse().unwrap();
        for _ in 0..300 {
            let texts: [String; 2] = std::array::from_fn(|_| {
                (0..random.below(4)).map(|_| *random.choose(&PARTS)).collect()
            });
            let [left, right] = texts.each_ref().map(|text| collation.collate(&Value::text(text)));
            assert!(uncollate(&left).is_identical(&Value::text(&texts[0])));
            assert!(!collation.is_deterministic() || (left == right) == (texts[0] == texts[1]));

            let [first, second] = texts.each_ref().map(|text| key_of(collation, text, Order::DESC));
            assert_eq!(first.cmp(&second), right.cmp(&left), "{form}: {texts:?}");
            let back = key::decode_with(&mut &first[..], Type::TEXT, Order::DESC, collation, None);
            let expected = collation.keys_have_text().then_some(left);
            assert_eq!(back.ok().map(|text| collation.collate(&text)), expected, "{form}");
        }
    }
}

#[test]
fn any_accepted_name_gives_a_collation_that_works_and_can_be_stored() {
    let samples = [
        "sr_RS.UTF-8@latin",
        "de_DE@collation=phonebook;colNumeric=yes",
        "zh-Hant-TW-u-co-stroke-ks-level2-kf-upper",
        "1 und-u-ks-level1 icu:und order",
    ];
    fuzz(5, &samples, |input| {
        let Ok(name) = str::from_utf8(input) else { return false };
        let of_icu = icu_language_tag(name).and_then(|tag| Collation::of_icu(&tag));
        let found = Collation::of_libc(name).or(of_icu.ok()).or(name.parse().ok());
        found
            .inspect(|collation| {
                assert_eq!(collation.to_string().parse(), Ok(*collation));
                assert!(key_of(*collation, "a", Order::ASC) < key_of(*collation, "b", Order::ASC));
            })
            .is_some()
    });
}
