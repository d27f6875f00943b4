use quorate_fuzz::Random;
use quorate_sql_functions::resolve_function;
use quorate_sql_types::{FormatSettings, Type, Value};

fn call(name: &str, arguments: [&str; 3]) -> Value {
    let function = resolve_function(name, &[Type::TEXT; 3]).unwrap().function;
    function.call(&arguments.map(Value::from), &mut FormatSettings::default()).unwrap()
}

fn pattern(random: &mut Random, depth: usize) -> String {
    let pieces = (0..=random.below(3)).map(|_| {
        let atom = match random.below(5) {
            0 => {
                return random
                    .choose(&["^", "$", r"\A", r"\Z", r"\m", r"\M", r"\y", r"\Y", "|"])
                    .to_string();
            }
            1 if depth > 0 => format!("({})", pattern(random, depth - 1)),
            _ => random
                .choose(&["a", "B", "é", ".", "[^a]", "[b-ü]", r"\w", r"\W", r"[^\S]"])
                .to_string(),
        };
        atom + *random.choose(&["", "", "", "*", "+?", "?", "{2}"])
    });
    pieces.collect()
}

/// An empty lookahead changes no result, but keeps a pattern from the library.
#[test]
fn the_library_and_our_matcher_agree() {
    let random = &mut Random::new(quorate_fuzz::number("QUORATE_SEED", 0));
    for _ in 0..500 {
        let screened = pattern(random, 2);
        let own = format!("(?:{screened})(?=)");
        for flags in ["", "in"].repeat(4) {
            let text = String::from_iter(
                (0..random.below(7))
                    .map(|_| *random.choose(&['a', 'b', 'B', 'é', '語', ' ', '\n'])),
            );
            for name in ["regexp_like", "regexp_split_to_array"] {
                assert_eq!(
                    call(name, [&text, &screened, flags]),
                    call(name, [&text, &own, flags]),
                    "{text:?} {screened} {flags}"
                );
            }
        }
    }
}

#[test]
fn the_cache_tells_flags_apart() {
    assert_eq!(
        ["", "i"].map(|flags| call("regexp_like", ["A", "a", flags])),
        [false.into(), true.into()]
    );
}

/// Our matcher alone would exceed its limit of steps.
#[test]
fn a_long_text_without_a_match_takes_one_pass() {
    assert_eq!(call("regexp_like", [&"a".repeat(1 << 19), r"\w{200}@", ""]), false.into());
}
