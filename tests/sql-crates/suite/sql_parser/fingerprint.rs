//! The form of a statement without its constants.

use quorate_sql_parser::{fingerprint, without_constants};

#[test]
fn constants_and_the_lengths_of_lists_do_not_count() {
    for (text, plain) in [
        (
            "SELECT 1, 'a' /* c */ FROM t WHERE a IN (1, 2, $1);",
            "SELECT $1, $2 FROM t WHERE a IN ($3)",
        ),
        ("INSERT INTO t VALUES (1, 'é'), (2, 'b')", "INSERT INTO t VALUES ($1, $2)"),
        ("ALTER USER u PASSWORD $$secret$$", "ALTER USER u PASSWORD $1"),
    ] {
        assert_eq!(without_constants(text), plain);
        assert_eq!(fingerprint(text), fingerprint(&plain.to_lowercase()));
    }
    assert_ne!(fingerprint("SELECT a b"), fingerprint("SELECT ab"));
}

#[test]
fn fuzz_fingerprints() {
    quorate_fuzz::fuzz(1, &["VALUES (1, 'é'), (2, a IN (1, 2)), (ARRAY[$1, 2])"], |bytes| {
        !without_constants(&String::from_utf8_lossy(bytes)).is_empty()
    });
}
