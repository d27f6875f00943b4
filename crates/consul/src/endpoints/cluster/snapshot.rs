//! `/v1/snapshot`: saves and restores the registry. The archive is Consul's, because its command line
//! verifies it: a compressed tar file with `meta.json`, `state.bin` and `SHA256SUMS`. The state is ours;
//! a restore also takes that of Consul.

use std::collections::BTreeMap;
use std::io::{self, Read};

use axum::http::StatusCode;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use quorate_catalog::acl::{Level, Resource, tokens};
use quorate_catalog::format_level::restores_mesh_data;
use quorate_catalog::formats::{hex, now, random_uuid, sha256};
use quorate_catalog::import::{Imported, import};
use quorate_catalog::refusal::Refusal;
use quorate_registry::{Command, Registry, Snapshot};
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::task::spawn_blocking;

use crate::exchange::{Answer, Call, Reply, with_leader_headers};

/// Bytes of an archive, compressed or not.
const BYTES_MAX: usize = 1 << 30;
/// Bytes of each other file in it.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 10;
/// Bytes that an item may have under any limit for requests. The cluster that saved it may have had
/// a higher one.
const ROW_BYTES_MIN: usize = 3 << 20;
const META: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";
/// The version in `meta.json`. A Consul server refuses any above 1; with its own, it would store our
/// state and crash on it at every start. A restore here ignores the version: earlier releases wrote 1.
const VERSION: u32 = 1000;
/// The beginning of our state, which tells it from that of Consul.
const MAGIC: &[u8] = b"quorate registry\n";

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
    let id = format!("{term}-{index}-{}", now().unix_timestamp() * 1000);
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
    let reading = spawn_blocking(move || {
        // Sending fails once the request has ended.
        let emit = |command| sender.blocking_send(command).map_err(io::Error::other);
        unpack(&archive, row_bytes_max, emit)
    });
    while let Some(command) = commands.recv().await {
        if matches!(command, Command::Restore { .. }) {
            // The parts can take minutes.
            call.current_rights().await?.require(Resource::Acl, "", Level::Write)?;
        }
        if restores_mesh_data(&command) {
            call.store().require_mesh_level("a snapshot with auth methods or a mesh").await?;
        }
        let outcome = call.store().backend.write(command).await?;
        outcome.map_err(|_| {
            Refusal::failed("The restore was interrupted, and has changed nothing: try again")
        })?;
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

fn sum(name: &str, digest: &[u8]) -> String {
    format!("{}  {name}\n", hex(digest))
}

pub(crate) fn pack(mut meta: Value, snapshot: &Snapshot) -> io::Result<Vec<u8>> {
    let rows = snapshot.encode();
    let state_bytes = MAGIC.len() + rows.len();
    // Leaves room for the other files, so that every saved snapshot can be restored.
    if state_bytes > BYTES_MAX - (1 << 20) {
        return Err(io::Error::other("the state exceeds 1 GiB: use `quorate snapshot save`"));
    }
    meta["Size"] = state_bytes.into();
    let meta = format!("{meta}\n").into_bytes();
    let mut digest = Context::new(&SHA256);
    digest.update(MAGIC);
    digest.update(&rows);
    let sums = (sum(META, &sha256(&meta)) + &sum(STATE, digest.finish().as_ref())).into_bytes();
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    // Joining the beginning with the rows would copy them.
    for (name, beginning, rest) in [(META, &[][..], meta), (STATE, MAGIC, rows), (SUMS, &[], sums)]
    {
        let mut header = tar::Header::new_ustar();
        header.set_size((beginning.len() + rest.len()) as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, name, beginning.chain(&rest[..]))?;
    }
    archive.into_inner()?.finish()
}

/// Reads the files of an archive. `read_state` gets the large one, and the others are returned.
fn read_files(
    archive: &[u8],
    mut read_state: impl FnMut(&mut dyn Read) -> io::Result<()>,
) -> io::Result<BTreeMap<&'static str, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut archive = tar::Archive::new(GzDecoder::new(archive).take(BYTES_MAX as u64));
    // Raw, because the library would read a long name of any size into memory.
    for entry in archive.entries()?.raw(true) {
        let mut entry = entry?;
        let name =
            [META, STATE, SUMS].into_iter().find(|name| name.as_bytes() == &*entry.path_bytes());
        let name =
            name.filter(|name| entry.header().entry_type().is_file() && !files.contains_key(name));
        let name = name.ok_or_else(|| io::Error::other("it contains an unexpected file"))?;
        let content = files.entry(name).or_insert_with(Vec::new);
        if name == STATE {
            read_state(&mut entry)?;
        } else if entry.size() > SMALL_FILE_BYTES_MAX {
            return Err(io::Error::other(format!("{name} exceeds {SMALL_FILE_BYTES_MAX} bytes")));
        } else {
            entry.read_to_end(content)?;
        }
    }
    // Only the end of the stream shows that the archive is complete. Padding comes before it.
    io::copy(&mut archive.into_inner().take(SMALL_FILE_BYTES_MAX), &mut io::sink())?;
    Ok(files)
}

/// Passes the commands that restore an archive to `emit`, but none unless all of it is valid.
/// Returns what it has skipped of a snapshot of Consul.
///
/// The state can be a thousand times as large as the archive. So it is read three times instead of
/// being kept: for its checksum, for its form, and for the commands.
pub(crate) fn unpack(
    archive: &[u8],
    row_bytes_max: usize,
    mut emit: impl FnMut(Command) -> io::Result<()>,
) -> io::Result<BTreeMap<&'static str, usize>> {
    verify_sums(archive).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other("it is truncated"),
        _ => error,
    })?;
    let (id, mut imported) = (random_uuid(), None);
    let mut read = |emit: &mut dyn FnMut(Command) -> io::Result<()>| {
        read_files(archive, |state| {
            let mut beginning = Vec::new();
            state.take(MAGIC.len() as u64).read_to_end(&mut beginning)?;
            if beginning == MAGIC {
                return Snapshot::read_commands(state, &id, row_bytes_max, &mut *emit);
            }
            if imported.is_none() {
                let Imported { registry, skipped } = import(&mut beginning.chain(state))?;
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

fn verify_sums(archive: &[u8]) -> io::Result<()> {
    let mut digest = Context::new(&SHA256);
    let files = read_files(archive, |state| {
        let mut buffer = vec![0; SMALL_FILE_BYTES_MAX as usize];
        while let length @ 1.. = state.read(&mut buffer)? {
            digest.update(&buffer[..length]);
        }
        Ok(())
    })?;
    let file = |name| files.get(name).ok_or_else(|| io::Error::other(format!("{name} is missing")));
    let sums = String::from_utf8_lossy(file(SUMS)?);
    file(STATE)?;
    for (name, digest) in [(META, sha256(file(META)?)), (STATE, digest.finish().as_ref().to_vec())]
    {
        if !sums.contains(&sum(name, &digest)) {
            return Err(io::Error::other(format!("{name} does not match its checksum")));
        }
    }
    Ok(())
}

#[test]
fn a_truncated_archive_restores_nothing() {
    let archive = pack(json!({}), &Registry::default().snapshot()).unwrap();
    for length in 0..archive.len() {
        let refused = unpack(&archive[..length], 1000, |_| panic!("{length} bytes are accepted"));
        assert_eq!(refused.unwrap_err().to_string(), "it is truncated", "{length} bytes");
    }
}
