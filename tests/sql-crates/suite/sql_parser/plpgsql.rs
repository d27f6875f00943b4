//! The files in `tests/sql/logic/routines` compare the rest of the grammar with PostgreSQL.

use quorate_sql_parser::plpgsql::{NESTING_MAX, SqlErrors, parse};
use quorate_sql_types::SqlState;

#[test]
fn statements_nest_up_to_a_limit() {
    let test = || {
        for [open, close] in [
            ["BEGIN ", "END;"],
            ["BEGIN EXCEPTION WHEN others THEN ", "END;"],
            ["IF a THEN ELSE ", "END IF;"],
            ["CASE a WHEN 1 THEN ", "END CASE;"],
            ["FOR r IN c(1) LOOP ", "END LOOP;"],
        ] {
            let nested = |depth| {
                let body = format!("BEGIN {}{} END", open.repeat(depth), close.repeat(depth));
                parse(&body, SqlErrors::AtOnce).err().map(|error| error.code)
            };
            assert_eq!(nested(NESTING_MAX - 1), None, "{open}");
            assert_eq!(nested(NESTING_MAX), Some(SqlState::STATEMENT_TOO_COMPLEX), "{open}");
        }
    };
    std::thread::Builder::new().stack_size(64 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn fuzz_plpgsql() {
    let samples = [
        "#variable_conflict use_column\n<<b>> DECLARE a ALIAS FOR $1; r t%ROWTYPE[]; BEGIN END b",
        r#"DECLARE "é" CONSTANT text COLLATE "C" NOT NULL := 'é'; BEGIN $0.a[1:2].b := x'f'; END"#,
        "DECLARE c NO SCROLL CURSOR (n t.a%TYPE) FOR SELECT n; BEGIN OPEN c(n => 1); CLOSE c; END",
        "BEGIN FETCH RELATIVE -1 FROM c INTO a, b; MOVE BACKWARD ALL IN c; COMMIT AND CHAIN; END",
        "BEGIN IF a THEN PERFORM 1; ELSIF b THEN CASE a WHEN 1, 2 THEN END CASE; END IF; END",
        "BEGIN <<l>> FOR i IN REVERSE 9..1 BY 2 LOOP EXIT l WHEN i = 3; END LOOP l; END",
        "BEGIN FOREACH a SLICE 1 IN ARRAY b LOOP RETURN QUERY EXECUTE a USING 1; END LOOP; END",
        "BEGIN SELECT 1 INTO STRICT é FROM t; EXECUTE 'a' INTO b USING c; ASSERT a, b; END",
        "BEGIN RAISE NOTICE '% %%', 1 USING HINT = 'h'; GET DIAGNOSTICS n = ROW_COUNT; END",
        "BEGIN RETURN NEXT 1; EXCEPTION WHEN SQLSTATE '22012' OR no_data_found THEN RAISE; END;",
    ];
    quorate_fuzz::fuzz(1, &samples, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Err(error) = parse(&text, SqlErrors::AtOnce) else { return true };
        let end = text.chars().count() + 1;
        assert!(error.position.is_none_or(|position| position as usize <= end));
        false
    });
}
