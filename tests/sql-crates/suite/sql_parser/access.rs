//! Statements about roles and privileges.

use quorate_sql_parser::parse;

#[test]
fn fuzz_access() {
    let samples = [
        "CREATE USER u PASSWORD 'p' VALID UNTIL 'x' CONNECTION LIMIT 1 IN ROLE g ADMIN a",
        "ALTER ROLE u IN DATABASE d SET a.b TO 1; ALTER DATABASE d RESET ALL; DROP ROLE u",
        "GRANT SELECT (a), INSERT ON TABLE s.t TO GROUP g WITH GRANT OPTION GRANTED BY u",
        "REVOKE GRANT OPTION FOR ALL ON ALL TABLES IN SCHEMA s FROM PUBLIC CASCADE",
        "GRANT g TO u WITH ADMIN OPTION, SET FALSE; REVOKE INHERIT OPTION FOR g FROM u",
        "ALTER DEFAULT PRIVILEGES FOR ROLE u IN SCHEMA s GRANT USAGE ON TYPES TO g",
        "COMMENT ON COLUMN s.t.c IS 'x'; COMMENT ON CONSTRAINT c ON t IS NULL",
        "REASSIGN OWNED BY u TO CURRENT_USER; DROP OWNED BY u CASCADE",
    ];
    quorate_fuzz::fuzz(1, &samples, |bytes| parse(&String::from_utf8_lossy(bytes)).is_ok());
}
