use quorate_fuzz::fuzz;
use quorate_sql_types::json::path::JsonPath;
use quorate_sql_types::{FormatSettings, IntervalStyle, SqlState, TimeZone, Timestamp};
use quorate_sql_types::{Type, Typmod, Value, binary, text};

use crate::samples::{SAMPLES, texts, values, written};
use crate::stored;

fn binary_of(value: &Value, ty: Type) -> Vec<u8> {
    written(|out| binary::output(value, ty, &FormatSettings::default(), out).unwrap())
}

/// Checks that an accepted value survives every form. Huge numbers would take most of the time.
fn survives(value: Value, previous: &mut Value, ty: Type) -> bool {
    if value.memory_size() > 1000 {
        return false;
    }
    let time_zone = TimeZone::parse("America/St_Johns").unwrap();
    let settings =
        FormatSettings { time_zone, interval_style: IntervalStyle::Iso8601, ..Default::default() };
    let shown = text::to_string(&value, ty, &settings).unwrap();
    assert_eq!(text::input(&shown, ty, Typmod::NONE, &settings).as_ref(), Ok(&value), "{shown}");
    assert!(
        binary::input(&binary_of(&value, ty), ty, &settings).unwrap().is_identical(&value),
        "{shown}"
    );
    stored::check(&value, previous, ty);
    *previous = value;
    true
}

#[test]
fn fuzz_text_forms() {
    for &(ty, samples) in SAMPLES {
        let mut previous = Value::Null;
        fuzz(5, &texts(samples), |bytes| {
            let read = |text| text::input(text, ty, Typmod::NONE, &FormatSettings::default());
            text::from_utf8(bytes)
                .and_then(read)
                .is_ok_and(|value| survives(value, &mut previous, ty))
        });
    }
}

#[test]
fn fuzz_binary_forms() {
    for &(ty, samples) in SAMPLES {
        let mut previous = Value::Null;
        let forms = Vec::from_iter(values(samples, ty).iter().map(|value| binary_of(value, ty)));
        fuzz(25, &forms, |bytes| {
            binary::input(bytes, ty, &FormatSettings::default())
                .is_ok_and(|value| survives(value, &mut previous, ty))
        });
    }
}

#[test]
fn fuzz_snapshots() {
    let (ty, settings) = (Type::PG_SNAPSHOT, FormatSettings::default());
    let read = |text: &str| text::input(text, ty, Typmod::NONE, &settings);
    let samples = ["10:20:10,14,14,15", " 7: +7:"];
    fuzz(1, &samples, |bytes| {
        text::from_utf8(bytes)
            .and_then(read)
            .is_ok_and(|value| survives(value, &mut Value::Null, ty))
    });
    let forms = samples.map(|sample| binary_of(&read(sample).unwrap(), ty));
    // Rows store these bytes too.
    assert_eq!(forms[1], [&[0; 4][..], &7_u64.to_be_bytes(), &7_u64.to_be_bytes()].concat());
    fuzz(1, &forms, |bytes| {
        binary::input(bytes, ty, &settings).is_ok_and(|value| survives(value, &mut Value::Null, ty))
    });
}

/// A path is stored as its normal form, which must therefore read back as itself.
#[test]
fn fuzz_paths() {
    let samples = [
        r#"strict $.a\u{62}."c\x41"[1, $x to last - 0x1].**{1 to last}.*[*].decimal(+5, -1) /* c */"#,
        r#"$ ? (!(@ <> -.5) && (@ starts with $"y") is unknown || @ like_regex "a" flag "iq")"#,
        r#"-(1_0 + $ * 2).abs() % (exists ($.datetime("\ud83d\ude00"))).type() == null"#,
    ];
    fuzz(1, &samples, |bytes| {
        let Ok(path) = text::from_utf8(bytes).and_then(JsonPath::parse) else { return false };
        assert_eq!(JsonPath::parse(&path.text).expect(&path.text).text, path.text);
        true
    });
}

#[test]
fn fuzz_time_zones() {
    let samples =
        ["Europe/Berlin", "-3.5", "INTERVAL '02:00'", "<+02>-02", "CET-1CEST,M3.5.0,M10.5.0/3"];
    fuzz(5, &samples, |bytes| {
        let Ok(zone) = text::from_utf8(bytes).and_then(TimeZone::parse) else { return false };
        let again = TimeZone::parse(zone.name()).expect("SET reads what SHOW prints");
        assert_eq!(again.offset_at(Timestamp(0)), zone.offset_at(Timestamp(0)));
        true
    });
}

#[test]
fn small_inputs_cannot_request_huge_values() {
    let header = [2, 0, 23, 50_000, 1, 50_000, 1].map(i32::to_be_bytes).concat();
    assert_eq!(
        binary::input(&header, Type::INT4_ARRAY, &FormatSettings::default()).unwrap_err().code,
        SqlState::PROGRAM_LIMIT_EXCEEDED
    );
    let widest = Typmod::new(Type::BPCHAR, &[10 << 20]).unwrap();
    let padded = text::input(
        &format!("{{a{}}}", ",a".repeat(25)),
        Type::BPCHAR_ARRAY,
        widest,
        &FormatSettings::default(),
    );
    assert_eq!(padded.err().map(|error| error.code), Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
}
