//! Backups of earlier format levels. `released.rs` restores larger ones.

use flate2::read::GzDecoder;

use super::*;
use crate::start;

/// A backup of format level 1, after these statements:
///
/// ```sql
/// CREATE TABLE t (a int, CHECK (t IS NOT NULL));
/// CREATE UNIQUE INDEX ON t (a) WHERE t IS NOT NULL;
/// INSERT INTO t VALUES (1);
/// ```
const WHOLE_ROW: &[u8] = include_bytes!("whole-row-of-level-1.tar.gz");

#[tokio::test]
async fn a_whole_row_from_level_1_keeps_its_columns() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    tar::Archive::new(GzDecoder::new(WHOLE_ROW)).unpack(&directory).unwrap();
    let restore = format!("SELECT quorate.restore('{}')", directory.path().display());
    rows(&mut cluster.connect(0).await, &restore).await;

    let mut session = cluster.connect(0).await;
    rows(&mut session, "ALTER TABLE t ADD b int; INSERT INTO t VALUES (2, NULL)").await;
    assert_eq!(crate::code(session.query("INSERT INTO t VALUES (1, NULL)").await), "23505");
}
