use crate::fixture::Fixture;

/// Another transaction sets `n` of row 1 to 25, and deletes row 2.
fn contended() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.storage.concurrent = [(1, Some(25)), (2, None)].into();
    fixture
}

#[track_caller]
fn check(sql: &str, expected: &str) {
    assert_eq!(contended().rows(sql).join(" "), expected);
}

#[test]
fn conditions_and_values_use_the_newest_version() {
    check("UPDATE t SET n = n + 1 RETURNING *", "(1,26) (3,31)");
    check("DELETE FROM t WHERE n <> 25 RETURNING *", "(3,30)");
    check("SELECT n * 2 FROM t ORDER BY 1 FOR UPDATE", "(50) (60)");
    check("SELECT m FROM (SELECT -n AS m FROM t) s WHERE m <> -25 FOR SHARE", "(-30)");
    check("SELECT * FROM (SELECT * FROM t FOR UPDATE) s WHERE n <> 25", "(3,30)");
}

#[test]
fn joined_rows_and_subqueries_stay_as_they_were_read() {
    check("UPDATE t SET n = u.n FROM t u WHERE t.id = u.id RETURNING t.*", "(1,10) (3,30)");
    check("UPDATE t SET n = 0 FROM t u WHERE t.n = u.n RETURNING t.id", "(3)");
    check("DELETE FROM t WHERE n IN (SELECT n FROM t) RETURNING id", "(3)");
    check("DELETE FROM t WHERE id IN (SELECT id FROM t WHERE n = 10) RETURNING n", "(25)");
    check("DELETE FROM t WHERE n = (SELECT min(n) FROM t) RETURNING id", "");
    check("SELECT t.n, u.id FROM t LEFT JOIN t u USING (n) FOR UPDATE OF t", "(25,) (30,3)");
}

#[test]
fn a_row_with_several_partners_changes_once() {
    check("UPDATE t SET n = t.n + 1 FROM t u RETURNING t.n", "(26) (31)");
}

#[test]
fn limit_counts_rows_after_the_check_and_locks_no_more() {
    let mut fixture = contended();
    assert_eq!(
        fixture.rows("SELECT id FROM t WHERE n <> 25 ORDER BY id LIMIT 1 FOR UPDATE"),
        ["(3)"]
    );
    assert_eq!(fixture.storage.locked, [[1], [2], [3]]);

    let mut fixture = Fixture::new();
    fixture.rows("SELECT id FROM t ORDER BY id DESC LIMIT 2 FOR UPDATE");
    assert_eq!(fixture.storage.locked, [[3, 2]]);
}

/// The join is in the middle of row 1 when the lock loads that row's new version.
#[test]
fn a_paused_join_continues_with_the_row_that_it_had() {
    let join = "t LEFT JOIN (VALUES (11), (5), (12)) v (x) ON n < x";
    check(&format!("SELECT id, x FROM {join} WHERE n <> 25 LIMIT 1 FOR UPDATE OF t"), "(3,)");
    let mut fixture = contended();
    fixture.session.work_mem = 1;
    assert_eq!(
        fixture.rows(&format!("SELECT id FROM {join} FOR UPDATE OF t")),
        ["(1)", "(1)", "(3)"]
    );
}

#[test]
fn merge_chooses_its_arms_again() {
    let merge = |on| {
        format!(
            "MERGE INTO t USING t u ON t.{on} = u.{on} WHEN MATCHED AND t.n = 25 THEN DELETE \
             WHEN MATCHED THEN UPDATE SET n = 0 WHEN NOT MATCHED THEN INSERT VALUES (-u.id) \
             WHEN NOT MATCHED BY SOURCE THEN UPDATE SET n = -n RETURNING merge_action(), t.*"
        )
    };
    check(&merge("id"), "(DELETE,1,25) (INSERT,-2,) (UPDATE,3,0)");
    check(&merge("n"), "(UPDATE,1,-25) (INSERT,-1,) (INSERT,-2,) (UPDATE,3,0)");
}
