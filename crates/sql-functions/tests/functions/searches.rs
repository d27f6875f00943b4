use quorate_fuzz::{Random, fuzz};
use quorate_sql_functions::{IndexTest, resolve_operator};
use quorate_sql_types::inverted::{Operator, Search, TermClass};
use quorate_sql_types::{Collation, FormatSettings, Type, Typmod, Value, codec, text};

fn read(input: &str, ty: Type) -> Option<Value> {
    text::input(input, ty, Typmod::NONE, &FormatSettings::default()).ok()
}

/// Panics if the search misses a value that passes. Returns whether it passes a search that narrows.
fn check(class: TermClass, test: IndexTest, ty: Type, [value, operand]: [&str; 2]) -> bool {
    let call = resolve_operator(test.operator.symbol(), Some(ty), Type::UNKNOWN).unwrap();
    let Some(both) = read(value, ty).zip(read(operand, call.arguments[1])).map(<[_; 2]>::from)
    else {
        return false;
    };
    let context = &mut FormatSettings::default();
    let passes =
        call.function.with_collation(test.collation).call(&both, context) == Ok(true.into());
    let search = test.search(class, &both[1], context);
    assert!(
        !passes || search.finds(&class.terms(&both[0])),
        "{test:?} misses {value:?} for {operand:?}"
    );
    passes && search != Search::EVERYTHING
}

#[test]
fn fuzz_searches_of_each_class() {
    let (trigrams, long) = (TermClass::Trigrams(Collation::C), "abcdefg.".repeat(32));
    for (class, ty, operator, sample) in [
        (trigrams, Type::TEXT, Operator::Like, r"ab cd_ef%ghi;ab c%\_ef\%g_i"),
        (trigrams, Type::TEXT, Operator::RegexIgnoringCase, "Color: red;^colou?r.*(r[ae]d|blue)+$"),
        (
            TermClass::Lexemes,
            Type::TSVECTOR,
            Operator::Matches,
            "ab:1A c:2 d;a:*A <-> (c | !e) & !f",
        ),
        (TermClass::QueryLexemes, Type::TSQUERY, Operator::ContainedBy, "a & !b;a | b | c"),
        (
            TermClass::Path,
            Type::LTREE,
            Operator::MatchesPattern,
            "a.b_c.de.f;a.c%.*{,1}.d*|E@.!g{1,}",
        ),
        (TermClass::Paths, Type::LTREE_ARRAY, Operator::HasLabels, "{a.bc,d};a & (b* | !d) & !e@"),
        (TermClass::Path, Type::LTREE, Operator::Below, "a.b;a-b"),
        (TermClass::Path, Type::LTREE, Operator::Ancestor, &format!("{long}a;{long}a.b")),
        (TermClass::Scalar, Type::TEXT, Operator::Above, &format!("{long}b;{long}a")),
        (TermClass::Pairs, Type::HSTORE, Operator::Contains, "a=>b, c=>NULL, d=>e;c=>NULL, a=>b"),
        (TermClass::Pairs, Type::HSTORE, Operator::HasAllKeys, "a=>b, c=>NULL;{a,NULL,c}"),
        (TermClass::Range, Type::INT8RANGE, Operator::Overlaps, "[-62,7000);[4095,4097]"),
        (TermClass::Range, Type::NUMRANGE, Operator::Contains, "(-1.5,1e10];[2.25,300)"),
        (TermClass::Range, Type::DATERANGE, Operator::ContainedBy, "[2030-01-01,);(1999-12-31,)"),
        (TermClass::Network, Type::INET, Operator::Overlaps, "10.1.2.3/17;10.1.0.0/20"),
    ] {
        fuzz(10, &[sample], |bytes| {
            let both = text::from_utf8(bytes).unwrap_or("").split_once(';');
            both.is_some_and(|both| check(class, IndexTest::new(operator), ty, both.into()))
        });
    }
}

/// The lower case of some letters depends on their neighbours, or has several characters.
#[test]
fn trigrams_find_each_substring_in_each_locale() {
    let alphabet = Vec::from_iter("aabbBéÉß ΣσςIiİıÌ\u{307}\u{300}'".chars());
    let (mut random, mut found) = (Random::new(0), 0);
    let icu = ["und", "tr", "lt"].map(|tag| Collation::of_icu(tag).unwrap());
    let libc = ["C", "C.UTF-8", "tr_TR.UTF-8"].map(|name| Collation::of_libc(name).unwrap());
    for collation in icu.into_iter().chain(libc).map(Collation::for_case) {
        for _ in 0..300 {
            let characters = Vec::from_iter((0..8).map(|_| *random.choose(&alphabet)));
            let value = String::from_iter(&characters);
            let part = String::from_iter(&characters[random.below(4)..][..5]);
            for (operator, pattern) in [
                (Operator::Like, format!("%{part}%")),
                (Operator::LikeIgnoringCase, format!("%{}%", collation.upper(&part))),
            ] {
                let test = IndexTest { collation, ..IndexTest::new(operator) };
                found += usize::from(check(
                    TermClass::Trigrams(collation),
                    test,
                    Type::TEXT,
                    [&value, &pattern],
                ));
            }
        }
    }
    assert!(found > 500, "{found}");
}

/// These bytes are on users' disks.
#[test]
fn terms_and_paths_keep_their_bytes() {
    for (class, ty, value, expected) in [
        (TermClass::Scalar, Type::INT4, "1", &b"\x02\x81\x01\x02\0"[..]),
        (TermClass::Trigrams(Collation::C), Type::TEXT, "Ab", b"  a\0 ab\0ab \0"),
        (TermClass::Lexemes, Type::TSVECTOR, "b:1A a", b"a\0b\0"),
        (TermClass::Path, Type::LTREE, "a.b", b"La\0Lb\0Pa b \0"),
        (TermClass::Range, Type::INT8RANGE, "empty", b"E\0"),
        (TermClass::Range, Type::INT8RANGE, "[-2,)", b"U>\x7f\xff\xff\xff\xff\xff\xff\xfe\0"),
        (
            TermClass::Range,
            Type::INT8RANGE,
            "[-194,-186)",
            b"C\x7f\xff\xff\xff\xff\xff\xff\x3c\x02\0C\x7f\xff\xff\xff\xff\xff\xff\x40\x04\0",
        ),
    ] {
        assert_eq!(class.terms(&read(value, ty).unwrap()).concat(), expected);
    }
    assert_eq!(TermClass::Network.terms(&read("160.0.0.0/3", Type::INET).unwrap())[1], b" 101\0");
    let mut stored = Vec::new();
    for ty in [Type::LTREE, Type::LQUERY, Type::LTXTQUERY] {
        codec::encode(&read("a", ty).unwrap(), &mut stored);
    }
    assert_eq!(stored, b"\x2b\x01a\x2c\x02\0a\x2c\x02\x01a");
}
