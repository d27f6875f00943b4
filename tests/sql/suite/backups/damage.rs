//! Backups that must be refused, and chains that cannot continue.

use std::fs;

use sql_tests::cluster::{eventually, rows};

use super::{fails, files_in, position, set, succeeds};
use crate::{code, start};

/// A manifest of format 4, with its checksum.
const NEWER: &[u8] = b"QRTSQLBK\x04\0\0\0\
    \xf2\x6c\x93\x45\xfa\x1a\x7c\xf3\x2e\xa1\xb0\xdc\xac\x51\x55\x54\
    \x1a\x0d\x43\xd3\xc9\xfb\x65\x7c\x64\xc0\xdb\x0f\x2e\xc0\x08\xa4";

#[tokio::test]
async fn each_kind_of_damage_is_refused_before_anything_is_written() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    let [backup, verify] = [format!("backup {to}"), format!("backups {to} --verify")];
    let restore = format!("restore {to} --database postgres --as copy");
    fails(&cluster, &restore, "has no backups").await;
    for change in ["CREATE TABLE t AS SELECT 1 n", "UPDATE t SET n = 2", "UPDATE t SET n = 3"] {
        rows(session, change).await;
        succeeds(&cluster, &backup, "").await;
    }
    // The data and the manifest of each backup, and then the indexes.
    let files =
        [files_in(directory.path(), &["data", "manifest"]), files_in(directory.path(), &["index"])]
            .concat();
    let intact = Vec::from_iter(files.iter().map(|file| fs::read(file).unwrap()));
    let flipped = |file: usize| {
        Some([&intact[file][..20], &[!intact[file][20]], &intact[file][21..]].concat())
    };
    let cut = |file: usize| Some(intact[file][..20].to_vec());
    for (file, content, expected) in [
        (0, flipped(0), "does not match its checksum"),
        (4, flipped(4), "does not match its checksum"),
        (5, flipped(5), "does not match its checksum"),
        (2, cut(2), "wrong length"),
        (1, cut(1), "wrong length"),
        (4, None, "data is missing"),
        (7, None, "index is missing"),
        (6, flipped(6), "does not match its checksum"),
        (3, None, "manifest is missing"),
        (1, None, "full.manifest is missing"),
        (5, Some(intact[3].clone()), "other content"),
        (5, Some(NEWER.to_vec()), "has format 4"),
    ] {
        content
            .map_or_else(|| fs::remove_file(&files[file]), |it| fs::write(&files[file], it))
            .unwrap();
        fails(&cluster, &restore, expected).await;
        fails(&cluster, &verify, "unusable").await;
        fs::write(&files[file], &intact[file]).unwrap();
    }
    // A restore reserves OIDs before its first write, which would leave a larger gap.
    rows(session, "CREATE TABLE u ()").await;
    assert_eq!(rows(session, "SELECT 'u'::regclass::int8 - 't'::regclass::int8").await, ["16"]);
    succeeds(&cluster, &verify, "(3 rows)").await;
    fails(&cluster, &format!("{restore} --at 2001-01-01"), "The backups begin at").await;
    fails(&cluster, &format!("{restore} --at tomorrow"), "The backups end at").await;
    // Its caller would expect a backup of that moment.
    let past = format!("SET quorate.read_at = '{}'", position(session).await);
    rows(session, &past).await;
    assert_eq!(code(session.query(&format!("SELECT quorate.backup('{to}')")).await), "25006");

    fs::remove_file(&files[5]).unwrap();
    fails(&cluster, &restore, "was complete, but its manifest is missing").await;
    // Another cluster cannot tell that from a backup which a disaster has interrupted.
    succeeds(&start(1, &[]).await, &restore, "is unfinished, and was not used").await;
    succeeds(&cluster, &backup, "a full backup is needed").await;
    assert!(!files[4].exists());
}

#[tokio::test]
async fn history_is_held_up_to_a_limit_and_then_a_full_backup_follows() {
    let (cluster, directory) = (start(1, &["--history=1s"]).await, tempfile::tempdir().unwrap());
    let (backup, session) =
        (format!("backup {}", directory.path().display()), &mut cluster.connect(0).await);
    // With so short a history, a stall can end any transaction.
    eventually("a table", async || session.query("CREATE TABLE t AS SELECT 1 n").await.is_ok())
        .await;
    succeeds(&cluster, &backup, "the full backup").await;
    rows(session, "UPDATE t SET n = 2").await;
    eventually("more than the usual history", async || {
        cluster.nodes[0].metric("backup_held_seconds").await >= 3
    })
    .await;
    succeeds(&cluster, &backup, "the incremental backup").await;

    let read = format!("BEGIN; SET LOCAL quorate.read_at = '{}'; TABLE t", position(session).await);
    rows(session, "UPDATE t SET n = 3").await;
    set(session, "backup_hold", "0").await;
    eventually("collection", async || code(cluster.connect(0).await.query(&read).await) == "72000")
        .await;
    assert!(succeeds(&cluster, &backup, "are no longer kept").await.contains("the full backup"));
}
