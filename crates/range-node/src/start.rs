//! `quorate sql start`: checks flags and directory, opens the ports, finds the node's cluster, and
//! serves until a signal arrives.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use quorate_disk::RealDisk;
use quorate_net::random_u64;
use quorate_net::rate_limit::RateLimit;
use quorate_net::tls::TlsClient;
use quorate_process::signals::stop_requested;
use quorate_range_placement::Roster;
use tokio::time::{sleep, timeout};

use crate::address::Address;
use crate::directory::{Directory, DirectoryError, NodeFile, Stage};
use crate::error::{NodeError, join};
use crate::flags::StartFlags;
use crate::founding::{self, Obstacle, Profile, Standing, Verdict};
use crate::hello::{self, Request};
use crate::metrics::Metrics;
use crate::port::Port;
use crate::shared::{Shared, State};
use crate::tasks::in_pool;
use crate::{Guest, Premises, http, peers, service};

const SURVEY_INTERVAL: Duration = Duration::from_millis(200);
/// How long a start looks for another process of this node.
const COPY_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) async fn run(flags: StartFlags, guest: Arc<dyn Guest>) -> Result<(), NodeError> {
    let signal = stop_requested();
    let flags = Arc::new(flags);
    let founders = flags.founders()?;
    let peer_tls = flags.peer_tls()?;
    let http_tls = flags.client_tls(&flags.http_address)?;
    let tls = peer_tls.as_ref().map(TlsClient::open).transpose()?;
    let directory = Directory::lock(Arc::new(RealDisk), &flags.data_dir)?;
    // A new directory must not record an address that cannot be used.
    let peer_port = Port::bind("--peer-address", &flags.peer_address, peer_tls.as_ref()).await?;
    let http_port = Port::bind("--http-address", &flags.http_address, http_tls.as_ref()).await?;
    let premises = Premises::of(Arc::clone(&flags));
    Arc::clone(&guest).listen(premises).await.map_err(|error| error.0)?;
    let state = Mutex::new(State::new(identify(&flags, &directory, founders)?));
    tracing::info!(peers = %flags.peer_address, http = %flags.http_address, "listening");

    let shared = Arc::new(Shared { flags, directory, tls, guest, metrics: Metrics::new(), state });
    tokio::spawn(peer_port.serve(Arc::clone(&shared), peers::welcome));
    tokio::spawn(http_port.serve(Arc::clone(&shared), http::serve));
    // Everything that was acknowledged is durable, so the exit need not wait for the disk.
    let stopped = tokio::spawn(hand_over_after(signal, Arc::clone(&shared)));
    tokio::select! {
        Err(error) = live(&shared) => Err(error),
        _ = stopped => Ok(()),
    }
}

async fn hand_over_after(signal: impl Future<Output = &'static str>, shared: Arc<Shared>) {
    let signal = signal.await;
    tracing::info!("received {signal}: handing over leadership and stopping");
    shared.state().is_stopping = true;
    Arc::clone(&shared.guest).drain().await;
    let node = shared.state().node().cloned();
    if let Some(node) = node {
        node.hand_over().await;
    }
}

/// Reads the node's file and compares it with the flags, or creates it.
fn identify(
    flags: &StartFlags,
    directory: &Directory,
    founders: Vec<Address>,
) -> Result<Profile, NodeError> {
    let stored = directory.read()?;
    let mut profile = Profile {
        address: flags.advertised().clone(),
        zone: flags.zone.clone().unwrap_or_default(),
        incarnation: stored.as_ref().map_or_else(random_u64, |file| file.incarnation),
        run: random_u64(),
        standing: Standing::Waiting { founders, has_init: false, obstacles: Vec::new() },
    };
    let file = match stored {
        Some(file) => file,
        None => {
            let stage = match flags.join[..] {
                [] => Stage::Entered(founding::cluster_of(random_u64(), [&profile])),
                _ => Stage::Waiting,
            };
            let file = NodeFile { incarnation: profile.incarnation, stage };
            directory.write(&file).map_err(DirectoryError::from)?;
            file
        }
    };
    // The node dials the stored addresses, whatever --join says.
    flags.security.peer_tls(&file.addresses())?;
    match file.stage.roster() {
        None if flags.join.is_empty() => return Err(NodeError::JoinMissing),
        None => {}
        Some(roster) => {
            let record = roster.node(profile.number_in(roster)?).expect("just found");
            if flags.zone.as_ref().is_some_and(|zone| *zone != record.zone) {
                tracing::warn!("--zone cannot change: the node stays in zone {:?}", record.zone);
            }
            let known = file.addresses();
            if let Some(stranger) = flags.join.iter().find(|address| !known.contains(address)) {
                tracing::warn!(
                    "ignoring --join: this directory belongs to a cluster without {stranger}"
                );
            }
            profile.standing = Standing::Founded(roster.clone());
        }
    }
    Ok(profile)
}

async fn live(shared: &Arc<Shared>) -> Result<Infallible, NodeError> {
    let own = shared.profile();
    // The lock does not cover a copy of the directory. But only one process has the node's address.
    let call = hello::call(&own.address, shared.tls.as_ref(), &Request::Survey);
    if let Ok(Ok((other, _))) = timeout(COPY_TIMEOUT, call).await
        && other.incarnation == own.incarnation
        && other.run != own.run
    {
        return Err(NodeError::Copy(own.address));
    }
    if let Standing::Waiting { founders, .. } = &own.standing {
        tracing::info!("waiting for `quorate sql init`");
        let roster = await_cluster(shared, founders).await?;
        let file = NodeFile { incarnation: own.incarnation, stage: Stage::Entered(roster.clone()) };
        let writer = Arc::clone(shared);
        in_pool(move || writer.directory.write(&file)).await.map_err(DirectoryError::from)?;
        shared.state().profile.standing = Standing::Founded(roster);
    }
    service::keep_serving(shared).await
}

async fn await_cluster(shared: &Shared, founders: &[Address]) -> Result<Roster, NodeError> {
    let reports = RateLimit::default();
    loop {
        let survey = join_all(founders.iter().map(|address| survey(shared, address))).await;
        let found = match founding::judge(&shared.profile(), founders, &survey, random_u64())? {
            Verdict::Enter(roster) => return Ok(roster),
            Verdict::Wait(obstacles) => obstacles,
        };
        if !found.is_empty() && reports.report().is_some() {
            tracing::info!("not ready for init: {}", join(&found, "; "));
        }
        if let Standing::Waiting { obstacles, .. } = &mut shared.state().profile.standing {
            *obstacles = found;
        }
        sleep(SURVEY_INTERVAL).await;
    }
}

async fn survey(shared: &Shared, address: &Address) -> Result<Profile, Obstacle> {
    if address == shared.flags.advertised() {
        return Ok(shared.profile());
    }
    match hello::call(address, shared.tls.as_ref(), &Request::Survey).await {
        Ok((profile, _)) => Ok(profile),
        Err(error) => {
            Err(Obstacle::Unreachable { address: address.clone(), reason: error.to_string() })
        }
    }
}
