use std::collections::BTreeMap;

use quorate_fuzz::{Random, fuzz};
use quorate_sql_functions::{
    CastContext, Function, FunctionKind, Role, entries, find_cast, resolve_function,
    resolve_operator,
};
use quorate_sql_types::inverted::TermClass;
use quorate_sql_types::{
    FormatSettings, Result, SqlState, TimeZone, Timestamp, Type, Typmod, Value, binary, text,
};

const TIMESTAMPS: &str = "4714-11-24 BC|294276-12-31 23:59:59.999999|epoch|infinity|-infinity";
const DOCUMENTS: &str = r#"null|1e60|""|[]|{}|[{"é":[null]}]"#;
const EXTREMES: &[(Type, &str)] = &[
    (Type::BOOL, "t|f"),
    (Type::INT2, "-32768|-1|0|32767"),
    (Type::INT4, "-2147483648|-1|0|1|2147483647"),
    (Type::INT8, "-9223372036854775808|-1|0|9223372036854775807"),
    (Type::FLOAT4, "-3e38|0|1e-45|inf|nan"),
    (Type::FLOAT8, "-1e308|-1|0|5e-324|1e308|inf|nan"),
    (Type::NUMERIC, "-170141183460469231731687303715884105728|-1|0|1e-60|1|1e60|inf|nan"),
    (Type::TEXT, "|é|\\|millennium|epoch|week|UTC+167|YYYY DDD IW 9.9"),
    (Type::BPCHAR, "|é "),
    (Type::BYTEA, "|\\xff00"),
    (Type::DATE, "4714-11-24 BC|5874897-12-31|infinity|-infinity"),
    (Type::TIME, "00:00|24:00"),
    (Type::TIMETZ, "00:00+15:59|24:00-15:59"),
    (Type::TIMESTAMP, TIMESTAMPS),
    (Type::TIMESTAMPTZ, TIMESTAMPS),
    (Type::INTERVAL, "0|-2147483648 mons -2147483648 days|9223372036854775807 us|-infinity"),
    (Type::JSON, DOCUMENTS),
    (Type::JSONB, DOCUMENTS),
    (Type::JSONPATH, "$.**.size()|strict -$[-2147483648 to last]|$ / 0"),
    (Type::TSVECTOR, "|a é|a:1A,16383 é:16383"),
    (Type::TSQUERY, "|!a:*|a <16384> !é & a:A"),
    (Type::REGCONFIG, "0|3748|13283"),
    (Type::INET, "0.0.0.0/0|255.255.255.255|::|ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/0"),
    (Type::CIDR, "0/0|::/0|::ffff:0:0/97|::1"),
    (Type::TEXT_ARRAY, "{}|{NULL}|{-2147483648}|{0,é}|{{2147483647,a}}"),
    (Type::HSTORE, "|é=>NULL|0=>-1e999999, a=>t, \"\"=>\"\""),
    (Type::MACADDR, "000000000000|ffffffffffff"),
    (Type::MACADDR8, "000000000000|ffffffffffffffff"),
    (Type::MONEY, "-92233720368547758.08|0|92233720368547758.07"),
    (Type::POINT, "0,0|-1e308,1e308|inf,nan"),
    (Type::INT4RANGE, "empty|(,)|[-2147483648,0)|[0,2147483647)|[5,)"),
    (Type::LTREE, "|a|é.b_c.a"),
    (Type::LTREE_ARRAY, "{}|{NULL}|{a,a.b}|{{a}}"),
    (Type::LQUERY, "*{65535}|!a%@*{,}.*"),
    (Type::LTXTQUERY, "_%|!(a & é@*)"),
    (Type::VECTOR, "[0]|[1e-45]|[-3e38]|[3e38,1]"),
    (Type::HALFVEC, "[0]|[6e-8]|[-65504]|[65504,1]"),
    (Type::PG_SNAPSHOT, "1:1:|18446744073709551614:18446744073709551615:18446744073709551614"),
    (Type::TXID_SNAPSHOT, "1:1:|18446744073709551614:18446744073709551615:"),
    (Type::UUID, "ffffffff-ffff-1fff-bfff-ffffffffffff"),
    (
        Type::INT4_ARRAY,
        "{}|{{1},{NULL}}|[-2147483648:-2147483648]={-1}|[2147483646:2147483646]={2}",
    ),
];

fn extremes() -> BTreeMap<Type, Vec<Value>> {
    EXTREMES.iter().map(|(ty, texts)| (*ty, crate::values(texts, *ty))).collect()
}

fn settings() -> FormatSettings {
    FormatSettings { time_zone: TimeZone::parse("Pacific/Apia").unwrap(), ..Default::default() }
}

fn run(function: Function, arguments: &[Value]) -> Result<Value> {
    match function.kind() {
        FunctionKind::Aggregate => {
            let mut state = function.aggregate()?;
            (0..3)
                .try_for_each(|_| state.update(arguments, &settings()))
                .and_then(|()| state.finish())
        }
        FunctionKind::SetReturning if function.query_runner().is_some() => Ok(Value::Null),
        FunctionKind::SetReturning => {
            function.rows(arguments, &mut settings())?.nth(1).unwrap_or(Ok(Value::Null))
        }
        FunctionKind::Scalar => function.call(arguments, &mut settings()),
        FunctionKind::Effect(_) | FunctionKind::Window(_) => Ok(Value::Null),
    }
}

/// A result must be an ordinary error, or a value within the declared type.
fn is_proper(result: &Result<Value>, ty: Type) -> bool {
    let mut bytes = Vec::new();
    match result {
        Err(error) => error.code != SqlState::INTERNAL_ERROR,
        Ok(Value::Null | Value::Record(_)) => true,
        Ok(value) => {
            binary::output(value, ty, &settings(), &mut bytes).is_ok()
                && binary::input(&bytes, ty, &settings()) == *result
        }
    }
}

#[test]
fn every_function_handles_extreme_arguments() {
    let (extremes, mut random, mut tested) = (extremes(), Random::new(0), 0);
    let mut faults = BTreeMap::new();
    for entry in entries().filter(|entry| entry.oid != 0) {
        let types = crate::parameter_types(entry, Type::INT4);
        let types = types.filter(|types| types.iter().all(|ty| extremes.contains_key(ty)));
        let Some(Ok(call)) = types.map(|types| resolve_function(entry.name, &types)) else {
            continue;
        };
        tested += 1;
        for _ in 0..20 * call.arguments.len() {
            let arguments = Vec::from_iter(
                call.arguments.iter().map(|ty| random.choose(&extremes[ty]).clone()),
            );
            let result = run(call.function, &arguments);
            if !is_proper(&result, call.result) {
                faults.insert(entry.to_string(), format!("{arguments:?} gives {result:?}"));
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(tested > 700, "only {tested} signatures have an implementation");
}

#[test]
fn every_cast_handles_extreme_values() {
    for (source, values) in extremes() {
        for cast in
            Type::ALL.iter().filter_map(|target| find_cast(source, *target, CastContext::Explicit))
        {
            for value in &values {
                let result = cast.apply(value.clone(), &settings());
                assert!(
                    is_proper(&result, cast.target()),
                    "{cast:?} of {value:?} gives {result:?}"
                );
                assert!(result.is_ok() || cast.can_fail(), "{cast:?} of {value:?}");
            }
        }
    }
}

/// A path must not panic, and an inverted index must find each document that it accepts.
#[test]
fn fuzz_paths_and_their_terms() {
    let samples = [
        r#"@?;{"a":[{"b":1.0,"c":"x"}]};$.a[*] ? (@.b == 1 && exists (@.c ? ("x" == @))).b"#,
        r#"@@;{"a":[1,{"b":null}]};$.a[0 to last].b == null && ($.a == 2 || !($.a[0] == 3))"#,
        r#"@@;{"a":{"b":-2}};$.*.b == -2 && $.a.b.abs() == 2 && $.**{2} == -2 && $.a.b != 1"#,
        r#"@?;["2024-01-02T03:04:05.6+07"];strict $[0].timestamp_tz(1).string() like_regex "^2""#,
        r#"@>;{"a":[1.50,{"b":[]},"c"],"b":10};{"a":[{},1.5],"b":1e1}"#,
        r#"@>;["a",1];"a""#,
        r#"?;["a",{"b":1}];a"#,
        r#"?|;{"a":1};{b,a}"#,
        r#"?&;"a";{a,NULL}"#,
    ];
    fuzz(1, &samples, |bytes| {
        let parts = Vec::from_iter(text::from_utf8(bytes).unwrap_or("").split(';'));
        let [operator, document, operand] = parts[..] else { return false };
        let Ok(call) = resolve_operator(operator, Some(Type::JSONB), Type::UNKNOWN) else {
            return false;
        };
        let read = |text, ty| {
            text::input(text, ty, Typmod::NONE, &FormatSettings::default())
                .ok()
                .filter(|it| it.memory_size() < 10_000)
        };
        let Some(both) =
            read(document, Type::JSONB).zip(read(operand, call.arguments[1])).map(<[_; 2]>::from)
        else {
            return false;
        };
        let Some(Role::Search(operator)) = call.function.role() else { return false };
        let holds = run(call.function, &both) == Ok(true.into());
        for class in [TermClass::Jsonb, TermClass::JsonbPath] {
            let stored = class.terms(&both[0]);
            assert!(
                !holds || class.search(operator, &both[1]).finds(&stored),
                "{class:?} misses {parts:?}"
            );
        }
        holds
    });
}

#[test]
fn fuzz_patterns_and_templates() {
    for (name, sample) in [
        ("regexp_replace", r"ab é1;(?ix)^(a|b)*?\s(?=.)([^[:digit:]x-z]{1,2})(?<!\x41)\y;\2\&"),
        ("regexp_match", r"aaéb;((a*)+|é)*(b?)$"),
        ("regexp_match", r"aéaébb;(a|.*)\1+((.)\3){1,2}"),
        ("parse_ident", r#" a$ . "é""b""#),
        ("pg_size_bytes", "-1.5e1 kB"),
        ("regexp_split_to_array", r"a, é;\W*"),
        ("substring", r##"foobar;%#"[]o]_(b|c)#"%;#"##),
        ("like", r"aé%c;%_\%c"),
        ("format", "%2$-5I %1$*1$L %%;3;é"),
        ("to_timestamp", r#"5th May 2024 T 01:02.3 PM -03:30;DDth Month YYYY "T" HH:MI.MS AM TZ"#),
        ("to_date", "21 24 366 XII 2451545;FXCC YY DDD RM J"),
        ("to_number", "-1,234.5;S9G999D99L"),
        ("decode", "w6k=;base64"),
        ("unistr", r"a\0061\+01F600\ud83d\ude00\U000000e9\\"),
        ("to_number", " mcmXIV;RN"),
        ("to_number", "-12345;S99V999"),
        ("to_date", "2,024th;Y,YYYth"),
    ] {
        let count = sample.split(';').count();
        let call = resolve_function(name, &vec![Type::TEXT; count]).unwrap();
        fuzz(2, &[sample], |bytes| {
            let arguments =
                Vec::from_iter(text::from_utf8(bytes).unwrap_or("").split(';').map(Value::from));
            // A width may rightly request megabytes.
            let is_wide =
                name == "format" && bytes.windows(6).any(|it| it.iter().all(u8::is_ascii_digit));
            // Back references may rightly use up all steps.
            let is_slow = sample.contains(r"\1") && bytes.len() > 40;
            !is_slow
                && !is_wide
                && arguments.len() == count
                && run(call.function, &arguments).is_ok()
        });
    }
    for (ty, value, sample) in [
        (Type::TIMESTAMPTZ, Value::TimestampTz(Timestamp(0)), r#"FMDay DDth "\"é" Y,YYY FF3 OF"#),
        (Type::FLOAT8, Value::Float8(-0.25), "FML9,099.90PRth"),
        (Type::FLOAT8, Value::Float8(-0.25), "9.99EEEE"),
        (Type::INT4, Value::Int(14), "S99V9"),
    ] {
        let function = resolve_function("to_char", &[ty, Type::TEXT]).unwrap().function;
        fuzz(2, &[sample], |bytes| {
            text::from_utf8(bytes)
                .and_then(|text| run(function, &[value.clone(), text.into()]))
                .is_ok()
        });
    }
}

/// Valid settings are slow on purpose, so this cuts and garbles them instead of fuzzing.
#[test]
fn crypt_handles_damaged_salts() {
    let crypt = resolve_function("crypt", &[Type::TEXT; 2]).unwrap().function;
    for setting in ["$2a$04$abcdefghijklmnopqrstuu", "$1$abcdefgh$", "$5$rounds=1000$a$"] {
        for cut in 0..setting.len() {
            let (head, tail) = (&setting[..cut], &setting[cut + 1..]);
            for damaged in [head.to_owned(), format!("{head}é{tail}")] {
                let result = run(crypt, &["é".into(), damaged.clone().into()]);
                assert!(is_proper(&result, Type::TEXT), "{damaged} gives {result:?}");
            }
        }
    }
}
