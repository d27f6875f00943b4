use std::collections::BTreeSet;

use quorate_sql_types::SqlState;

use crate::fixture::Fixture;

/// Spaces separate the words that a mutation moves.
const SAMPLES: &[&str] = &[
    "SELECT a , s FROM t WHERE a IN ( 1 , $1 ) AND b > 2 OR (a,b) < (1,2) ORDER BY a DESC LIMIT 1",
    "SELECT DISTINCT ON ( c ) c , count(*) , min( a ) FROM t GROUP BY c HAVING sum( b ) > 1",
    "SELECT * FROM t LEFT JOIN t u USING ( a ) , unnest(t.v) WHERE u.c = 1 FOR UPDATE OF t",
    "SELECT t , ( SELECT min( u.c ) FROM t u WHERE u.c = t.a ) FROM t WHERE s LIKE 'a%'",
    "SELECT FROM t WHERE NOT EXISTS ( SELECT FROM t u WHERE u.c = t.a ) AND c IN (VALUES(1))",
    "SELECT * FROM t , LATERAL ( SELECT a EXCEPT ALL SELECT b ) l FULL JOIN t u ON u.c = 1",
    "WITH RECURSIVE r AS ( SELECT 1 a UNION SELECT c FROM r NATURAL JOIN t ) SELECT * FROM r",
    "SELECT CASE a WHEN 1 THEN v[1] ELSE NULL END , ARRAY[ random() ] , unnest(t.v) FROM t",
    "INSERT INTO t VALUES ( 1 , DEFAULT ) ON CONFLICT ( s ) DO UPDATE SET c = 1 RETURNING *",
    "WITH r AS ( DELETE FROM t RETURNING * ) UPDATE t SET (a,b) = (1,2) FROM r u WHERE u.c = t.a",
    "SELECT rank() OVER w , sum( b ) OVER ( w RANGE 1 PRECEDING ) FROM t WINDOW w AS (ORDER BY a )",
    "SELECT grouping( a ) , mode() WITHIN GROUP (ORDER BY c ) FROM t GROUP BY CUBE ( a , b ) , ()",
    "SELECT JSON_OBJECT( s : a ) IS JSON , ( t ) .* FROM t , json_to_record( NULL ) AS (x int)",
    "SELECT JSON_VALUE( s , '$' PASSING a AS x RETURNING int DEFAULT 1 ON EMPTY ) FROM t",
    "SELECT * FROM t , JSON_TABLE( s , '$' COLUMNS( x int , NESTED '$' COLUMNS( y json ) ) )",
    "UPDATE t SET v [ 1 : ] = v , v [ a ] = JSON_EXISTS( s FORMAT JSON , s ) ::int",
    "SELECT B'10' || a ::bit(3) FROM t",
    "MERGE INTO t USING t u ON u.c = t.a WHEN MATCHED THEN DELETE RETURNING merge_action() , *",
];

/// Each byte stands for a word, so that many mutations get past the parser.
#[test]
fn fuzz_statements() {
    let words =
        Vec::from_iter(BTreeSet::from_iter(SAMPLES.iter().flat_map(|sample| sample.split(' '))));
    let encode = |sample: &&str| {
        Vec::from_iter(sample.split(' ').map(|word| words.binary_search(&word).unwrap() as u8))
    };
    let fixture = Fixture::standard();
    quorate_fuzz::fuzz(1, &Vec::from_iter(SAMPLES.iter().map(encode)), |bytes| {
        let sql = Vec::from_iter(
            bytes.iter().take(100).map(|&byte| words[usize::from(byte) % words.len()]),
        )
        .join(" ");
        let result = fixture.explain(&sql).map_err(|error| error.code);
        assert_ne!(result, Err(SqlState::INTERNAL_ERROR), "{sql}");
        // The normal form is valid, and has the same columns.
        if let Ok((text, types)) = fixture.normal_form(&sql) {
            assert_eq!(
                fixture.normal_form(&text).map(|(_, types)| types),
                Ok(types),
                "{sql}\n{text}"
            );
        }
        result.is_ok()
    });
}
