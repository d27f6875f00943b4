//! `/v1/snapshot`: saves and restores the registry. A restore also takes the state of Consul.

use std::collections::BTreeMap;
use std::io::{self, Read};

use axum::http::StatusCode;
use quorate_consul_catalog::acl::{Level, Resource, tokens};
use quorate_consul_catalog::archive::{BYTES_MAX, MAGIC, pack, read_files, verify};
use quorate_consul_catalog::format_level::restores_mesh_data;
use quorate_consul_catalog::formats::{now, random_uuid};
use quorate_consul_catalog::import::{Imported, import};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_login::LoginImport;
use quorate_consul_mesh::{MeshImport, stored};
use quorate_registry::{Command, Registry, Row, Snapshot};
use serde_json::json;
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::task::spawn_blocking;

use super::restored_roots::RestoredRoots;
use crate::configured_entries::MissingEntries;
use crate::exchange::{Answer, Call, Reply, with_leader_headers};

/// Bytes that an item may have under any limit for requests. The cluster that saved it may have had
/// a higher one.
const ROW_BYTES_MIN: usize = 3 << 20;
/// The version in `meta.json`. A Consul server refuses any above 1; with its own, it would store our
/// state and crash on it at every start. A restore here ignores the version: earlier releases wrote 1.
const VERSION: u32 = 1000;

/// A snapshot contains all secrets, so it needs the right to manage ACLs.
fn admit(call: &Call) -> Result<SemaphorePermit<'_>, Refusal> {
    call.rights.require(Resource::Acl, "", Level::Write)?;
    let busy = |_| {
        Refusal::new(
            StatusCode::TOO_MANY_REQUESTS,
            "Another snapshot is being saved or restored on this member",
        )
    };
    call.consul.server().snapshots.try_acquire().map_err(busy)
}

pub(crate) async fn save(call: &Call) -> Answer {
    let _permit = admit(call)?;
    let backend = &call.store().backend;
    let (index, snapshot) = backend
        .read_registry(call.consistency(), |it: &Registry| (it.index(), it.snapshot()))
        .await?;
    let term = backend.handle().role().term.0;
    let id = format!("{term}-{index}-{}", now().as_second() * 1000);
    let meta = json!({ "Version": VERSION, "ID": id, "Index": index, "Term": term, "ConfigurationIndex": 0 });
    let archive = spawn_blocking(move || pack(meta, &snapshot))
        .await
        .map_err(Refusal::failed)?
        .map_err(Refusal::failed)?;
    Ok(with_leader_headers(
        call,
        Reply::new("application/x-gzip", archive).header("x-consul-index", index),
    ))
}

pub(crate) async fn restore(call: &Call) -> Answer {
    let _permit = admit(call)?;
    let archive = call.body(BYTES_MAX).await?;
    let request_bytes_max = call.store().backend.info().limits.request_bytes_max;
    let row_bytes_max = request_bytes_max.saturating_mul(2).max(ROW_BYTES_MIN);
    let (sender, mut commands) = mpsc::channel(1);
    let mut mesh = MeshImport::new(&call.settings.datacenter);
    if call.is_on("skip-unsupported") {
        mesh.skip_unsupported();
    }
    let reading = spawn_blocking(move || {
        // Sending fails once the request has ended.
        let emit = |command| sender.blocking_send(command).map_err(io::Error::other);
        unpack(&archive, mesh, row_bytes_max, emit)
    });
    let mut missing = MissingEntries::of(&call.settings, call.store(), request_bytes_max).await?;
    let mut roots = RestoredRoots::default();
    while let Some(mut command) = commands.recv().await {
        missing.note(&command);
        roots.note(&command);
        if let Command::Restore { restore, rows: count } = &mut command {
            // Below that level, the entries of the settings wait for the first use of the mesh.
            if call.store().has_mesh_level().await? {
                for row in std::mem::take(&mut missing.rows) {
                    write_step(call, Command::Stage { restore: restore.clone(), rows: vec![row] })
                        .await?;
                    *count += 1;
                }
            }
            let (rows, added) = roots.corrections(call.store(), row_bytes_max).await?;
            if !rows.is_empty() {
                write_step(call, Command::Stage { restore: restore.clone(), rows }).await?;
                *count += added;
            }
            // The parts can take minutes.
            call.current_rights().await?.require(Resource::Acl, "", Level::Write)?;
        }
        if restores_http_mesh(&command) {
            call.store()
                .require_http_mesh_level("a snapshot with HTTP or gateways in its mesh")
                .await?;
        } else if restores_mesh_data(&command) {
            call.store().require_mesh_level("a snapshot with auth methods or a mesh").await?;
        }
        write_step(call, command.skipping_lost_indexes()).await?;
    }
    let read = reading.await.map_err(Refusal::failed)?;
    let skipped =
        read.map_err(|error| Refusal::failed(format!("failed to read snapshot file: {error}")))?;
    tracing::warn!("restored the keys, sessions, catalog and ACLs of Consul's API from a snapshot");
    tokens::set_up(call.store(), call.settings.acl.management_secret()).await?;
    call.consul.agent.compare_soon();
    call.consul.wait_for_catalog().await;
    if skipped.is_empty() {
        return Ok(Reply::empty());
    }
    let list =
        Vec::from_iter(skipped.iter().map(|(kind, count)| format!("{kind} ({count})"))).join(", ");
    tracing::warn!(skipped = list, "the snapshot of Consul has parts that were not restored");
    Ok(Reply::text(format!("Skipped: {list}\n")))
}

fn restores_http_mesh(command: &Command) -> bool {
    let needs_level =
        |row: &Row| matches!(row, Row::Document(document) if stored::needs_http_level(document));
    matches!(command, Command::Stage { rows, .. } if rows.iter().any(|(_, row)| needs_level(row)))
}

async fn write_step(call: &Call, command: Command) -> Result<(), Refusal> {
    let outcome = call.store().backend.write(command).await?;
    outcome.map(drop).map_err(|_| {
        Refusal::failed("The restore was interrupted, and has changed nothing: try again")
    })
}

/// Passes the commands that restore an archive to `emit`, but none unless all of it is valid.
/// Returns what it has skipped of a snapshot of Consul.
///
/// The state can be a thousand times as large as the archive. So it is read three times instead of
/// being kept: for its checksum, for its form, and for the commands.
pub(crate) fn unpack(
    archive: &[u8],
    mut mesh: MeshImport,
    row_bytes_max: usize,
    mut emit: impl FnMut(Command) -> io::Result<()>,
) -> io::Result<BTreeMap<String, usize>> {
    verify(archive)?;
    let (id, mut imported) = (random_uuid(), None);
    let mut read = |emit: &mut dyn FnMut(Command) -> io::Result<()>| {
        read_files(archive, |state| {
            let mut beginning = Vec::new();
            state.take(MAGIC.len() as u64).read_to_end(&mut beginning)?;
            if beginning == MAGIC {
                return Snapshot::read_commands(state, &id, row_bytes_max, &mut *emit);
            }
            if imported.is_none() {
                let Imported { registry, skipped } = import(
                    &mut beginning.chain(state),
                    &mut [&mut mesh, &mut LoginImport::default()],
                )?;
                imported = Some((registry.snapshot().encode(), skipped));
            }
            let (rows, _) = imported.as_ref().expect("it was just set");
            Snapshot::read_commands(&rows[..], &id, row_bytes_max, &mut *emit)
        })
    };
    read(&mut |_| Ok(()))?;
    read(&mut emit)?;
    Ok(imported.map(|(_, skipped)| skipped).unwrap_or_default())
}

#[test]
fn a_truncated_archive_restores_nothing() {
    let archive = pack(json!({}), &Registry::default().snapshot()).unwrap();
    for length in 0..archive.len() {
        let refused = unpack(&archive[..length], MeshImport::default(), 1000, |_| {
            panic!("{length} bytes are accepted")
        });
        assert_eq!(refused.unwrap_err().to_string(), "it is truncated", "{length} bytes");
    }
}
