use quorate_sql_types::work::PIECE_BYTES;
use quorate_sql_types::{ByteaOutput, Encoding, FormatSettings, Record, Type, Value};
use quorate_sql_types::{binary, pieces, text};

use crate::samples::{SAMPLES, read, values, written};

/// Returns the length of the largest piece.
fn assert_pieces_join(value: &Value, ty: Type, settings: &FormatSettings) -> usize {
    let (mut joined, mut largest) = (Vec::new(), 0);
    pieces::text(value, ty, settings, &mut |piece| {
        joined.extend_from_slice(text::from_utf8(piece)?.as_bytes());
        largest = largest.max(piece.len());
        Ok(())
    })
    .unwrap();
    assert!(joined == written(|out| text::output(value, ty, settings, out).unwrap()), "{ty}");

    let (mut joined, mut whole) = (Vec::new(), Vec::new());
    let in_pieces = pieces::binary(value, ty, settings, &mut |piece| {
        joined.extend_from_slice(piece);
        Ok(())
    });
    assert_eq!(in_pieces, binary::output(value, ty, settings, &mut whole), "{ty}");
    assert!(in_pieces.is_err() || joined == whole, "{ty}");
    largest
}

fn record(ty: Type, values: Vec<Value>) -> Value {
    let types = values.iter().map(|_| ty).collect();
    Record { ty: Type::RECORD, names: Default::default(), types, values }.into()
}

/// Checks the value alone, and inside records and arrays with one and with several parts.
fn check_nested(value: &Value, ty: Type, settings: &FormatSettings) -> usize {
    let records = Type::RECORD.array().unwrap();
    let mut largest = assert_pieces_join(value, ty, settings);
    for fields in [vec![value.clone()], vec![Value::Null, value.clone(), value.clone()]] {
        let inner = record(ty, fields.clone());
        let nested = record(records, vec![Value::array(vec![inner.clone()])]);
        for row in [&inner, &nested] {
            largest = largest.max(assert_pieces_join(row, Type::RECORD, settings));
        }
        if let Some(array_type) = ty.array().filter(|_| value.as_array().is_none()) {
            largest = largest.max(assert_pieces_join(&Value::array(fields), array_type, settings));
        }
    }
    largest
}

#[test]
fn the_pieces_of_each_type_join_to_its_forms() {
    for &(ty, samples) in SAMPLES {
        for value in values(samples, ty) {
            check_nested(&value, ty, &FormatSettings::default());
        }
    }
}

#[test]
fn a_value_that_grows_comes_in_small_pieces() {
    let other_settings = FormatSettings {
        bytea_output: ByteaOutput::Escape,
        client_encoding: Encoding::Win1252,
        ..FormatSettings::default()
    };
    let string = r#"é\n€ and some ordinary words"#.repeat(PIECE_BYTES / 10);
    let document = read(&format!(r#"{{"a": [1, null, "{string}"], "b": {{}}}}"#), Type::JSONB);
    let bytes = Value::from(&b"\0some ordinary words".repeat(PIECE_BYTES / 8)[..]);
    for settings in [FormatSettings::default(), other_settings] {
        assert!(check_nested(&document, Type::JSONB, &settings) <= 2 * PIECE_BYTES);
        assert!(check_nested(&bytes, Type::BYTEA, &settings) <= 2 * PIECE_BYTES + 2);
    }
}
