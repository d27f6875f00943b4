//! The life of a store under the chart.

use super::container::secret;
use super::control_plane::delete;
use super::release::{Release, assert_encrypted, backup_file, prepare_backups};
use super::{assert_has, in_kubernetes, prometheus};

async fn assert_intact(store: &Release, members: usize) {
    assert_eq!(store.output("quorate member list").await.matches(":2380").count(), members);
    assert_has(&store.output("quorate get greeting").await, "hello");
}

#[tokio::test]
#[ignore = "needs Kubernetes: cargo xtask deploy"]
async fn a_store_grows_rolls_shrinks_and_restores() {
    in_kubernetes(async {
        let backups = prepare_backups().await;
        let store = &Release::install("kv").await;
        store.output("quorate put greeting hello").await;
        let stranger = "unset QUORATE_CERT QUORATE_KEY; quorate get greeting --timeout 3";
        assert_ne!(store.exec(stranger).await.status, Some(0));
        store.output("quorate user add root --no-password && quorate role add root").await;
        store.output("quorate user grant-role root root && quorate auth enable").await;
        prometheus::check(store, &prometheus::STORE).await;

        store.grow(5).await;
        assert_intact(store, 5).await;
        store.upgrade("replicas=4").await;
        assert_intact(store, 4).await;
        store.helm("rollback", "1").await;
        store.until_settled().await;
        assert_intact(store, 3).await;
        store.replace_first_disk().await;

        // During this rollout, pods with the old and the renewed certificate meet.
        let old = secret("kv-peer").await;
        delete("secrets/kv-peer").await;
        store.roll(&backups).await;
        assert_ne!(secret("kv-peer").await["tls.crt"], old["tls.crt"]);
        assert_intact(store, 3).await;
        store.helm("test", "").await;
        let backup = backup_file().await;
        std::fs::hard_link(&backup, backup.with_file_name("chosen")).unwrap();

        store.reinstall_without_disks("waiting for the cluster").await;
        store.uninstall().await;
        assert_intact(&Release::install("restored").await, 3).await;
        assert_encrypted(&backup);
    })
    .await;
}
