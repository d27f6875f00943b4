use std::fmt::Write as _;

use quorate_sql_functions::{
    Class, Comparison, Function, functions, resolve_function, resolve_operator,
};
use quorate_sql_types::{FormatSettings, Type, Value, codec};

#[test]
fn a_function_travels_as_its_name_and_types() {
    let function = resolve_function("mod", &[Type::INT4, Type::INT2]).unwrap().function;
    let bytes = *b"\x03mod\x02\x17\x17\x17\x17\xE6\x11\x17\x00";
    assert_eq!(postcard::to_vec(&function).unwrap(), bytes);
    assert_eq!(postcard::from_bytes(&bytes), Ok(function));
    assert!(postcard::from_bytes::<Function>(&[b"\x03new", &bytes[4..]].concat()).is_err());
}

#[test]
fn comparisons_of_related_types_can_use_keys() {
    for (given, expected) in [
        ([Type::INT2, Type::INT8], [Type::INT2, Type::INT8]),
        ([Type::TIMESTAMPTZ, Type::DATE], [Type::TIMESTAMPTZ; 2]),
        ([Type::FLOAT8, Type::FLOAT4], [Type::FLOAT8; 2]),
    ] {
        let resolved = resolve_operator("<", Some(given[0]), given[1]).unwrap();
        assert_eq!(resolved.arguments, expected);
        assert_eq!(resolved.function.comparison(), Some(Comparison::Lt));
    }
}

#[test]
fn merged_aggregates_do_not_depend_on_the_split() {
    for (ty, texts) in [
        (Type::INT8, "9223372036854775807|5|-7"),
        (Type::NUMERIC, "1.0|1.00|3"),
        (Type::INTERVAL, "1 mon|-5 hours"),
    ] {
        let rows = crate::values(texts, ty);
        for name in ["count", "sum", "avg", "min", "max"] {
            let function = resolve_function(name, &[ty]).unwrap().function;
            assert!(function.can_merge());
            let over = |rows: &[Value]| {
                let mut state = function.aggregate().unwrap();
                rows.chunks(1)
                    .for_each(|row| state.update(row, &FormatSettings::default()).unwrap());
                state
            };
            for split in 0..=rows.len() {
                let mut merged = over(&rows[..split]);
                merged.merge(&over(&rows[split..]).partial()).unwrap();
                assert!(
                    merged.finish().unwrap().is_identical(&over(&rows).finish().unwrap()),
                    "{function:?}"
                );
            }
        }
    }
}

/// A range of one release sends these to a node of another. A new aggregate only adds lines.
#[test]
fn partial_aggregates_match_their_samples() {
    let aggregates = functions().filter(|function| function.class == Class::Aggregate);
    let names = std::collections::BTreeSet::from_iter(aggregates.map(|function| function.name));
    let mut found = String::new();
    for name in names {
        for (types, texts) in [
            (&[Type::BOOL][..], "t|f"),
            (&[Type::INT4], "3|6"),
            (&[Type::INT8], "9223372036854775807|5"),
            (&[Type::NUMERIC], "1.50|3"),
            (&[Type::INTERVAL], "1 mon|-5 hours"),
            (&[Type::FLOAT8; 2], "0.5|2"),
        ] {
            let function = resolve_function(name, types).map(|resolved| resolved.function);
            let Some(function) = function.ok().filter(Function::can_merge) else { continue };
            let mut state = function.aggregate().unwrap();
            for value in crate::values(texts, types[0]) {
                state.update(&vec![value; types.len()], &FormatSettings::default()).unwrap();
            }
            let mut bytes = Vec::new();
            codec::encode(&state.partial(), &mut bytes);
            writeln!(found, "{name} {texts} {}", hex::encode(bytes)).unwrap();
        }
    }
    assert!(found == include_str!("partial-aggregates.txt"), "the bytes are now:\n{found}");
}
