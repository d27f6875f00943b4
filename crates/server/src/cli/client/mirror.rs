//! `quorate make-mirror`: copies the keys to another cluster, and then every change.

use std::cell::Cell;
use std::ffi::OsString;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::mvccpb::event::EventType;
use quorate_api::proto::mvccpb::{Event, KeyValue};
use quorate_etcd_client::{
    Client, Environment, OrderedWriter, PAUSE_MAX, Password, Result, find_endpoints,
};
use quorate_net::tls::ClientTlsOptions;
use wire::request_op::Request;

use super::credentials::CredentialsArguments;
use super::options::{caller, note};
use super::requests::{NO_END, after_prefix};
use super::{Arguments, ClientOptions};

/// The number of mirrored keys is printed so often.
const REPORT: Duration = Duration::from_secs(30);
/// Bytes of keys and values in a transaction, which members limit to 1.5 MiB by default. A larger
/// value is sent alone.
const TXN_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Args)]
pub(in crate::cli) struct MirrorArguments {
    /// Comma-separated endpoints of the destination cluster.
    destination: String,
    /// Copy only keys with this prefix [default: all keys].
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Replace the prefix with this one in the destination.
    #[arg(long, conflicts_with = "no_dest_prefix", value_name = "PREFIX")]
    dest_prefix: Option<OsString>,
    /// Remove the prefix in the destination.
    #[arg(long)]
    no_dest_prefix: bool,
    /// Copy only changes from this revision on, to continue an earlier mirror.
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Maximum number of changes in a transaction.
    #[arg(long, value_name = "COUNT", default_value_t = 128,
          value_parser = clap::value_parser!(u16).range(1..))]
    max_txn_ops: u16,
    /// User of the destination cluster, as NAME or NAME:PASSWORD.
    #[arg(long, value_name = "NAME")]
    dest_user: Option<Password>,
    /// Password of --dest-user.
    #[arg(long, value_name = "PASSWORD")]
    dest_password: Option<Password>,
    /// CA certificates that verify the destination's members.
    #[arg(long, value_name = "FILE")]
    dest_cacert: Option<PathBuf>,
    /// Client certificate for the destination.
    #[arg(long, value_name = "FILE", requires = "dest_key")]
    dest_cert: Option<PathBuf>,
    /// Private key of --dest-cert.
    #[arg(long, value_name = "FILE", requires = "dest_cert")]
    dest_key: Option<PathBuf>,
    /// With false, use TLS for a destination without a scheme.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide = true)]
    dest_insecure_transport: Option<bool>,
}

/// A mirror at work.
struct Mirror {
    prefix: Vec<u8>,
    destination_prefix: Vec<u8>,
    changes_max: usize,
    /// Changes that the destination has.
    copied: Cell<u64>,
    /// The revision up to which the destination has all changes; 0 during the first copy.
    revision: Cell<i64>,
}

pub(super) async fn run(
    arguments: Arguments<MirrorArguments>,
    before: ClientOptions,
) -> Result<()> {
    let (arguments, source, output) = arguments.connect(before)?;
    let source = source.with_notes(|text| note(&format!("source: {text}")));
    let (mirror, destination) = (arguments.mirror(), arguments.destination(&source)?);
    let report = async {
        loop {
            tokio::time::sleep(REPORT).await;
            if let Err(error) = output.count(mirror.copied.get()) {
                return error;
            }
        }
    };
    let work = async {
        // Only a cluster that has answered once is waited for, and the first change may come late.
        let _ = destination.known_members().await;
        let (key, range_end) = range(&mirror.destination_prefix);
        let mut writer = OrderedWriter::new(destination, key.into(), range_end.into());
        mirror.follow(&source, &mut writer, arguments.rev).await
    };
    let result = tokio::select! {
        result = work => result,
        error = report => Err(error),
        _ = tokio::signal::ctrl_c() => Ok(()),
    };
    match mirror.revision.get() {
        0 => {}
        revision => eprintln!(
            "quorate: mirrored up to revision {revision}; to continue, add --rev {}",
            revision + 1
        ),
    }
    result
}

impl MirrorArguments {
    fn destination(&self, source: &Client) -> Result<Client> {
        let tls = ClientTlsOptions {
            trusted_ca_file: self.dest_cacert.clone(),
            certificate: self.dest_cert.clone().zip(self.dest_key.clone()),
            takes_any: false,
        };
        let prefers_tls =
            tls != ClientTlsOptions::default() || self.dest_insecure_transport == Some(false);
        let environment = Environment { variable: &|_| None, read: &|_| None, prefers_tls };
        let endpoints = find_endpoints(Some(&self.destination), &environment)?;
        let user = CredentialsArguments::new(self.dest_user.clone(), self.dest_password.clone());
        let credentials = user.resolve(&|_| None)?;
        Ok(Client::new(source.config().clone(), endpoints, &tls)?
            .with_caller(caller(credentials.as_ref(), &tls))
            .with_credentials(credentials)
            .with_notes(|text| note(&format!("destination: {text}"))))
    }

    fn mirror(&self) -> Mirror {
        let prefix = self.prefix.as_encoded_bytes().to_vec();
        let destination_prefix = match &self.dest_prefix {
            Some(prefix) => prefix.as_encoded_bytes().to_vec(),
            None if self.no_dest_prefix => Vec::new(),
            None => prefix.clone(),
        };
        Mirror {
            prefix,
            destination_prefix,
            changes_max: self.max_txn_ops.into(),
            copied: Cell::new(0),
            revision: Cell::new(0),
        }
    }
}

impl Mirror {
    /// Copies all keys unless `from` is a revision, and then every change.
    async fn follow(&self, source: &Client, writer: &mut OrderedWriter, from: i64) -> Result<()> {
        if from <= 0 {
            self.copy(source, writer).await?;
        } else {
            self.revision.set(from - 1);
        }
        let (key, range_end) = range(&self.prefix);
        let start_revision = self.revision.get() + 1;
        let create = wire::WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision,
            ..Default::default()
        };
        // An error of the destination must not count as an outage of the source.
        let mut written = Ok(());
        let mut pass_on = async |response: &wire::WatchResponse| {
            written = self.pass_on(writer, &response.events).await;
            Ok(if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        };
        source
            .outlast(PAUSE_MAX, async || source.watch_with(create.clone(), &mut pass_on).await)
            .await?;
        written
    }

    async fn pass_on(&self, writer: &mut OrderedWriter, events: &[Event]) -> Result<()> {
        for events in events.chunk_by(|a, b| revision(a) == revision(b)) {
            self.send(writer, events.iter().filter_map(|event| self.change(event)).collect())
                .await?;
            self.revision.set(events.first().map_or(0, revision));
        }
        Ok(())
    }

    /// Copies the keys as they are at one revision.
    async fn copy(&self, source: &Client, writer: &mut OrderedWriter) -> Result<()> {
        let (key, range_end) = range(&self.prefix);
        let mut request = wire::RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit: i64::try_from(self.changes_max).unwrap_or(i64::MAX),
            ..Default::default()
        };
        loop {
            let page = source.outlast(PAUSE_MAX, async || source.range(&request).await).await?;
            self.send(writer, page.kvs.iter().filter_map(|kv| self.put(kv)).collect()).await?;
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
            match page.kvs.last() {
                Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
                _ => break,
            }
        }
        self.revision.set(request.revision);
        Ok(())
    }

    /// Writes changes of one revision. They stay one transaction unless it would be too large.
    async fn send(&self, writer: &mut OrderedWriter, changes: Vec<Request>) -> Result<()> {
        let mut rest = changes.as_slice();
        while !rest.is_empty() {
            let (next, others) = rest.split_at(self.fitting(rest));
            writer.write(next).await?;
            self.copied.set(self.copied.get() + next.len() as u64);
            rest = others;
        }
        Ok(())
    }

    /// How many of the changes fit into a transaction; at least one.
    fn fitting(&self, changes: &[Request]) -> usize {
        let mut bytes = 0;
        let fitting = changes.iter().take(self.changes_max).take_while(|change| {
            if let Request::RequestPut(put) = change {
                bytes += put.key.len() + put.value.len();
            }
            bytes <= TXN_BYTES_MAX
        });
        fitting.count().max(1)
    }

    fn change(&self, event: &Event) -> Option<Request> {
        let kv = event.kv.as_ref()?;
        match event.r#type() {
            EventType::Put => self.put(kv),
            EventType::Delete => Some(Request::RequestDeleteRange(wire::DeleteRangeRequest {
                key: self.key(kv)?.into(),
                ..Default::default()
            })),
        }
    }

    /// A put without the lease, which the destination does not have.
    fn put(&self, kv: &KeyValue) -> Option<Request> {
        let (key, value) = (self.key(kv)?.into(), kv.value.clone());
        Some(Request::RequestPut(wire::PutRequest { key, value, ..Default::default() }))
    }

    /// The key in the destination; `None` if nothing is left of it, as no key may be empty.
    fn key(&self, kv: &KeyValue) -> Option<Vec<u8>> {
        let rest = kv.key.strip_prefix(self.prefix.as_slice())?;
        let key = [&self.destination_prefix, rest].concat();
        (!key.is_empty()).then_some(key)
    }
}

/// The keys with a prefix, in etcd's notation.
fn range(prefix: &[u8]) -> (Vec<u8>, Vec<u8>) {
    match prefix {
        [] => (NO_END.to_vec(), NO_END.to_vec()),
        prefix => (prefix.to_vec(), after_prefix(prefix)),
    }
}

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}
