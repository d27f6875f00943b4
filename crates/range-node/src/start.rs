//! `quorate sql start`: checks flags and directory, opens the ports, finds the node's cluster, and
//! serves until a signal arrives.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_disk::{RealDisk, Reserve};
use quorate_net::random_u64;
use quorate_process::signals::stop_requested;
use quorate_range_cluster::founding::{Opening, enter};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::address::Address;
use crate::admin::bundle::Journal;
use crate::copies::claims::Postscript;
use crate::copies::separation::Separation;
use crate::copies::{self, Copies};
use crate::directory::Directory;
use crate::error::NodeError;
use crate::flags::StartFlags;
use crate::founding::{Profile, Seeker, Standing, await_forgotten_peers};
use crate::hello::{HelloError, Request};
use crate::metrics::Metrics;
use crate::moves::Withheld;
use crate::node_file::{Exclusion, NodeFile, Stage};
use crate::port::Port;
use crate::shared::{Shared, State};
use crate::{NodeSettings, ServingLayer, http, peers, service, systemd};

/// How long a start looks for another process of this node.
const COPY_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) async fn run(
    flags: StartFlags,
    serving_layer: Arc<dyn ServingLayer>,
) -> Result<(), NodeError> {
    let signal = stop_requested();
    let flags = Arc::new(flags);
    let needed = serving_layer.lowest_level();
    if let Some(held) = flags.hold_format_level.filter(|&held| held < needed) {
        return Err(NodeError::HeldTooLow { held, needed });
    }
    let founders = flags.founders()?;
    let peer_tls = flags.peer_tls()?;
    let http_tls = flags.client_tls(&flags.http_address)?;
    let mut dialer = flags.dialer(&founders)?;
    let directory = Directory::lock(Arc::new(RealDisk), &flags.data_dir)?;
    let separation = Separation::read(&directory)?;
    let log_cluster = separation.as_ref().map(|separation| separation.log_cluster);
    if let Some(separation) = separation {
        separation.complete(&directory)?;
        dialer.barred = separation.barred;
        dialer.barred.retain(|address| address != flags.advertised());
    }
    // A new directory must not record an address that cannot be used.
    let peer_port = Port::bind("--peer-address", &flags.peer_address, peer_tls.as_ref()).await?;
    let http_port = Port::bind("--http-address", &flags.http_address, http_tls.as_ref()).await?;
    let reserve = Arc::new(Reserve::new(&flags.data_dir));
    let node_settings = NodeSettings::of(Arc::clone(&flags), Arc::clone(&reserve));
    Arc::clone(&serving_layer).listen(node_settings).await.map_err(|error| error.0)?;
    let (opening, file) = open(&flags, &directory)?;
    let state = Mutex::new(identify(&flags, file, founders)?);
    tracing::info!(
        version = quorate_version::VERSION,
        commit = quorate_version::commit(),
        "starting quorate"
    );
    if let Some(warning) = quorate_version::UNOPTIMISED_WARNING {
        tracing::warn!("{warning}");
    }
    tracing::info!(peers = %flags.peer_address, http = %flags.http_address, "listening");

    let (metrics, journal, news) = (Metrics::new(), Journal::default(), Notify::new());
    let shared = Arc::new(Shared {
        sites: flags.sites(),
        flags,
        directory,
        reserve,
        dialer,
        log_cluster,
        serving_layer,
        metrics,
        journal,
        state,
        news,
    });
    tokio::spawn(peer_port.serve(Arc::clone(&shared), peers::welcome));
    tokio::spawn(http_port.serve(Arc::clone(&shared), http::serve));
    tokio::spawn(systemd::keep_informed(Arc::clone(&shared)));
    // Everything that was acknowledged is durable, so the exit need not wait for the disk.
    let stopped = tokio::spawn(hand_over_after(signal, Arc::clone(&shared)));
    tokio::select! {
        Err(error) = live(&shared, opening) => return Err(copies::record_failure(&shared, error).await),
        _ = stopped => {}
    }
    copies::record_stop(&shared).await;
    Ok(())
}

async fn hand_over_after(signal: impl Future<Output = &'static str>, shared: Arc<Shared>) {
    let signal = signal.await;
    tracing::info!("received {signal}: draining connections, handing over leadership and stopping");
    shared.state().is_stopping = true;
    let drained = async {
        sleep(shared.flags.drain_delay).await;
        Arc::clone(&shared.serving_layer).drain(shared.flags.drain_timeout).await;
    };
    tokio::select! {
        () = drained => {}
        signal = stop_requested() => tracing::info!("received {signal}: not waiting for clients"),
    }
    let node = shared.state().node().cloned();
    if let Some(node) = node {
        node.hand_over().await;
    }
}

/// Reads the node's file, or makes a new one.
fn open(flags: &StartFlags, directory: &Directory) -> Result<(Opening, NodeFile), NodeError> {
    let stored = directory.read()?;
    let opening = Opening::of(stored.as_ref().map(|file| &file.stage), &flags.join);
    let new = || NodeFile::new(random_u64(), flags.advertised().clone(), Stage::Waiting);
    let file = stored.unwrap_or_else(new);
    match opening {
        Opening::Refuse => return Err(NodeError::JoinMissing),
        Opening::Enrol => directory.write(&file)?,
        Opening::Resume | Opening::Listen => {}
    }
    Ok((opening, file))
}

/// Compares the node's file with the flags.
fn identify(
    flags: &StartFlags,
    file: NodeFile,
    founders: Vec<Address>,
) -> Result<State, NodeError> {
    // The node dials the stored addresses, whatever --join says.
    let members = file.seat().into_iter().flat_map(|seat| seat.roster.members());
    let peers = members.filter(|node| node.incarnation != file.incarnation);
    flags.security.peer_tls(&Vec::from_iter(peers.filter_map(|node| node.address.parse().ok())))?;
    let profile = Profile {
        address: flags.advertised().clone(),
        zone: flags.zone.clone().or_else(|| Some(file.record()?.zone.clone())).unwrap_or_default(),
        incarnation: file.incarnation,
        run: random_u64(),
        postscript: Postscript::default(),
        release: flags.release(file.required_level()),
        standing: Standing::Waiting { founders, has_init: false, obstacles: Vec::new() },
    };
    let copies = Copies::open(flags, &file)?;
    let withheld = Withheld::at_start(&file, flags.advertised(), &flags.join);
    Ok(State { withheld, ..State::new(profile, file, copies) })
}

async fn live(shared: &Arc<Shared>, opening: Opening) -> Result<!, NodeError> {
    refuse_copy(shared).await?;
    let Profile { address, standing, .. } = shared.profile();
    if let Standing::Founded(_) = standing {
        peers::greet(shared).await;
        await_forgotten_peers(shared).await;
    }
    // An outdated copy must not become valid by a start at the new address of its node.
    let is_outdated = matches!(shared.state().file.check(), Err(Exclusion::Outdated { .. }));
    if !is_outdated && !shared.state().file.addresses.contains(&address) {
        shared.store(move |file| file.claim(&address)).await?;
    }
    if let Standing::Waiting { .. } = standing {
        enter(&Seeker::new(shared), opening).await?;
    }
    service::keep_serving(shared).await
}

/// The lock does not cover a copy of the directory. But the original answers at its address.
async fn refuse_copy(shared: &Shared) -> Result<(), NodeError> {
    let own = shared.profile();
    let listed = shared.state().file.record().and_then(|record| record.address.parse().ok());
    let address = listed.unwrap_or(own.address);
    if shared.mark().is_duplicate() {
        return Err(NodeError::Copy(address.to_string()));
    }
    match timeout(COPY_TIMEOUT, shared.dialer.call(&address, &Request::Survey)).await {
        Ok(Ok((other, _))) if other.incarnation == own.incarnation && other.run != own.run => {
            Err(NodeError::Copy(address.to_string()))
        }
        Ok(Err(HelloError::Unsupported)) => Err(NodeError::UnsupportedOriginal(address)),
        // A node that cannot tell users apart also refuses its own call.
        Ok(Err(error @ (HelloError::Stranger(_) | HelloError::RefusedUser)))
            if address != shared.flags.peer_address =>
        {
            Err(NodeError::ForeignOriginal { address, refusal: error.to_string() })
        }
        _ => Ok(()),
    }
}
