//! Large objects keep their OIDs, while roles get new ones.

use super::*;

const DESCRIBE: &str = "SELECT string_agg(concat_ws(' ', oid, lomowner::regrole, lomacl, \
    md5(lo_get(oid)), obj_description(oid, 'pg_largeobject')), ', ' ORDER BY oid) \
    FROM pg_largeobject_metadata";

#[test]
fn a_restore_brings_back_objects_with_their_rights() {
    let story = |trial: &mut Trial<'_>| {
        trial.query(1, "CREATE ROLE alice; CREATE ROLE bob");
        trial.query(1, "SET ROLE alice; SELECT lo_from_bytea(7, repeat('x', 5000)::bytea)");
        trial.query(1, BACKUP);
        trial.query(2, "SELECT lo_put(7, 9000, 'y'), lo_from_bytea(0, 'z')");
        trial.query(2, "GRANT SELECT ON LARGE OBJECT 7 TO bob; COMMENT ON LARGE OBJECT 7 IS 'c'");
        trial.query(1, BACKUP);
        let expected = trial.query(1, DESCRIBE);
        assert!(expected.starts_with("7 alice {alice=rw/alice,bob=r/alice} "), "{expected}");

        // One role returns with another OID, and the restore must create the other.
        trial.query(1, "DROP OWNED BY alice, bob; DROP ROLE alice, bob; CREATE ROLE bob");
        trial.query(1, "SELECT quorate.restore('/b', 'postgres', 'copy')");
        assert_eq!(trial.query_in(3, "copy", DESCRIBE), expected);
        let is_later = "SELECT lo_create(0) > (SELECT max(oid) FROM pg_largeobject_metadata)";
        assert_eq!(trial.query_in(3, "copy", is_later), "t");
    };
    run(STEADY, |_| {}, story);
}
