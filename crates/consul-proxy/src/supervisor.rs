//! Keeps the open ports equal to the plan, and drains them at the end.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_consul_client::{Client, Request, Response};
use quorate_consul_mesh::Callers;
use quorate_net::socket::Listener;
use quorate_net::url::Url;
use quorate_process::signals::stop_requested;
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::chains::{self, Verdicts};
use crate::credentials::Credentials;
use crate::following::{Followed, Renewal, Subject};
use crate::inbound::{Inbound, follow_callers};
use crate::outbound::Outbound;
use crate::plan::{Plan, Public, Upstream};
use crate::port::{self, Port, Route, Workers};
use crate::warning::Warning;
use crate::{Error, Options, PlanSource, ignored};

/// The pause before another attempt to open a port.
const LISTEN_PAUSE: Duration = Duration::from_secs(1);
/// For the first read of the registration.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves until a signal, or until the start fails.
pub(crate) async fn supervise(
    options: Options,
    client: Client,
    workers: Arc<Workers>,
) -> Result<(), Error> {
    let Options { source, announcement, drain_timeout, .. } = options;
    let (stop, ready) = (stop_requested(), Notify::new());
    let mut ports = Ports { client: client.clone(), workers, open: BTreeMap::new() };
    let mut announced = None;
    let announce = async {
        ready.notified().await;
        announced = announcement.as_ref();
        announced?.maintain(&client).await
    };
    let signal = tokio::select! {
        Err(error) = ports.serve(source, &ready) => return Err(error),
        Some::<!>(never) = announce => never,
        signal = stop => signal,
    };

    let second_signal = stop_requested();
    ports.close(|_, route| matches!(route, Route::Inbound(_))).await;
    tracing::info!(connections = ports.workers.connections.get(), "received {signal}: draining");
    if let Some(announcement) = announced {
        announcement.withdraw(&client).await;
    }
    tokio::select! {
        () = ports.drain() => {}
        () = sleep(drain_timeout) => {}
        _ = second_signal => {}
    }
    tracing::info!(connections_cut = ports.workers.connections.get(), "stopped");
    Ok(())
}

/// Fails if the plan is wrong at the start. Later, a wrong plan leaves the last one in force.
async fn follow_plan(client: &Client, source: PlanSource) -> Result<Followed<Plan>, Error> {
    let id = match source {
        PlanSource::Registration(id) => id,
        PlanSource::Fixed(plan) => {
            plan.check()?;
            return Ok(Followed::fixed(plan));
        }
    };
    let (name, request) =
        ("the registration".to_owned(), Request::get("agent/service").segment(&id));
    let warned_of = Mutex::new(Value::Null);
    let decode = move |answer: &Response| {
        if answer.is_missing() {
            return Err(Error::Unregistered(id.clone()));
        }
        let answer: Value = answer.json()?;
        let plan = Plan::registered(answer.clone())?;
        let mut warned_of = warned_of.lock().unwrap_or_else(PoisonError::into_inner);
        if *warned_of != answer {
            warned_of.clone_from(&answer);
            ignored::warn_of_settings(answer);
        }
        Ok(plan)
    };
    decode(&client.send_allowing_missing(&request.clone().timeout(START_TIMEOUT)).await?)?;
    // An agent that restarts while the servers are down knows the registration, but not its defaults.
    let request = request.switch("require-defaults");
    Ok(Subject { name, request, renewal: Renewal::Blocking }.follow(client, decode))
}

/// What a proxy knows about the service that it stands for.
struct Identity {
    service: String,
    credentials: Followed<Credentials>,
    callers: Followed<Callers>,
}

impl Identity {
    fn follow(client: &Client, service: &str) -> Self {
        Self {
            service: service.to_owned(),
            credentials: Credentials::follow(client, service),
            callers: follow_callers(client, service),
        }
    }

    fn is_known(&self) -> bool {
        self.credentials.latest().is_some() && self.callers.latest().is_some()
    }
}

struct Ports {
    client: Client,
    workers: Arc<Workers>,
    open: BTreeMap<Url, Port>,
}

impl Ports {
    /// Notifies `ready` once all ports are open. Until then, a port that cannot open is fatal.
    async fn serve(&mut self, source: PlanSource, ready: &Notify) -> Result<!, Error> {
        let mut plans = follow_plan(&self.client, source).await?;
        let verdicts = chains::follow(self.client.clone(), plans.clone());
        let mut identity = Identity::follow(&self.client, &plans.known().await.service);
        let (mut is_ready, warning) = (false, Warning::default());
        loop {
            let plan = plans.known().await;
            if plan.service != identity.service {
                identity = Identity::follow(&self.client, &plan.service);
                self.close(|_, _| true).await;
            }
            let is_known = identity.is_known();
            let applied = self.apply(&plan, &identity, &verdicts).await;
            let must_retry = applied.is_err();
            match applied {
                Err(error) if is_ready => warning.log(format_args!("{error}; trying again")),
                Err(error) => return Err(error),
                Ok(()) if is_known && !is_ready => {
                    is_ready = true;
                    ready.notify_one();
                    tracing::info!("the proxy of {:?} is ready", plan.service);
                }
                Ok(()) => {}
            }
            tokio::select! {
                () = plans.changed() => {}
                () = identity.credentials.changed() => {}
                () = identity.callers.changed() => {}
                () = sleep(LISTEN_PAUSE), if must_retry => {}
            }
        }
    }

    /// Opens all ports that it can, and returns the first error.
    async fn apply(
        &mut self,
        plan: &Plan,
        identity: &Identity,
        verdicts: &Followed<Verdicts>,
    ) -> Result<(), Error> {
        // While the proxy cannot admit callers, a closed port fails its health check, and sends
        // them to other instances.
        let public = plan.public.as_ref().filter(|_| identity.is_known());
        self.close(|address, route| match route {
            Route::Inbound(_) => public.is_none_or(|public| public.listen != *address),
            Route::Outbound(_) => plan.upstreams.iter().all(|upstream| upstream.listen != *address),
        })
        .await;
        let mut outcome = Ok(());
        for upstream in &plan.upstreams {
            outcome = outcome.and(self.apply_upstream(upstream, identity, verdicts).await);
        }
        if let Some(public) = public {
            outcome = outcome.and(self.apply_public(public, identity).await);
        }
        outcome
    }

    async fn apply_public(&mut self, public: &Public, identity: &Identity) -> Result<(), Error> {
        let current = self.open.get(&public.listen).map(Port::route);
        if matches!(current, Some(Route::Inbound(inbound)) if inbound.public == *public) {
            return Ok(());
        }
        let (credentials, callers) = (identity.credentials.clone(), identity.callers.clone());
        let inbound = Inbound::new(credentials, callers, public.clone());
        self.set_route(&public.listen, None, Route::Inbound(Arc::new(inbound))).await?;
        let (listen, application) = (public.listen.address(), public.application.address());
        tracing::info!("listening on {listen} for calls to the application at {application}");
        Ok(())
    }

    async fn apply_upstream(
        &mut self,
        upstream: &Upstream,
        identity: &Identity,
        verdicts: &Followed<Verdicts>,
    ) -> Result<(), Error> {
        let Upstream { listen, destination, socket_mode, .. } = upstream;
        let current = self.open.get(listen).map(Port::route);
        if matches!(current, Some(Route::Outbound(outbound)) if outbound.upstream == *upstream) {
            return Ok(());
        }
        let (credentials, verdicts) = (identity.credentials.clone(), verdicts.clone());
        let outbound = Outbound::new(&self.client, credentials, verdicts, upstream.clone());
        self.set_route(listen, *socket_mode, Route::Outbound(Arc::new(outbound))).await?;
        tracing::info!("listening on {} for calls to {destination}", listen.address());
        Ok(())
    }

    async fn set_route(
        &mut self,
        address: &Url,
        socket_mode: Option<u32>,
        route: Route,
    ) -> Result<(), Error> {
        let failed = |cause| Error::Listen { address: address.clone(), cause };
        if let Some(port) = self.open.get(address) {
            port::set_mode(address, socket_mode).map_err(failed)?;
            port.redirect(route);
        } else {
            let listener = Listener::bind(address).await.map_err(failed)?;
            port::set_mode(address, socket_mode).map_err(failed)?;
            let port = Port::open(listener, route, Arc::clone(&self.workers));
            self.open.insert(address.clone(), port);
        }
        Ok(())
    }

    async fn close(&mut self, selects: impl Fn(&Url, &Route) -> bool) {
        for (address, port) in self.open.extract_if(.., |at, port| selects(at, &port.route())) {
            port.close().await;
            tracing::info!("stopped listening on {}", address.address());
        }
    }

    /// The upstreams close last, because the application can need them to answer its last callers.
    async fn drain(&mut self) {
        self.workers.inbound.until_zero().await;
        self.close(|_, _| true).await;
        self.workers.connections.until_zero().await;
    }
}
