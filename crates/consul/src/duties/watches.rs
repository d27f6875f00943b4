//! Runs the watches of the configuration. Each is a blocking query whose results go to a handler.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::Request;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_consul_agent::probes::{script, web};
use quorate_consul_catalog::limits::OUTPUT_BYTES_MAX;
use quorate_consul_catalog::refusal::Refusal;
use quorate_net::tls::ClientTlsOptions;
use quorate_registry::Health;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::consul::Consul;
use crate::settings::Watch;

/// The pause after a failed query doubles from the first to the second.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(15)];
const HTTP_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Never ends.
pub(super) async fn run(consul: &Arc<Consul>) {
    let mut changes = consul.settings_changes();
    loop {
        let (watches, mut tasks) = (consul.settings().watches.clone(), JoinSet::new());
        for watch in &watches {
            tasks.spawn(follow(Arc::clone(consul), watch.clone()));
        }
        let _ = changes.wait_for(|settings| settings.watches != watches).await;
    }
}

/// The path and the parameters of its query.
fn query(watch: &Watch) -> String {
    let escaped = |name: &str| {
        utf8_percent_encode(name.trim_start_matches('/'), NON_ALPHANUMERIC).to_string()
    };
    let path = match &*watch.r#type {
        "key" => format!("kv/{}", escaped(&watch.key)),
        "keyprefix" => format!("kv/{}", escaped(&watch.prefix)),
        "services" | "nodes" => format!("catalog/{}", watch.r#type),
        "service" => format!("health/service/{}", escaped(&watch.service)),
        "event" => "event/list".to_owned(),
        _ if !watch.service.is_empty() => format!("health/checks/{}", escaped(&watch.service)),
        _ if watch.state.is_empty() => "health/state/any".to_owned(),
        _ => format!("health/state/{}", escaped(&watch.state)),
    };
    let switches = [
        ("recurse", watch.r#type == "keyprefix"),
        ("passing", watch.passingonly),
        ("stale", watch.stale),
    ];
    let values = [("dc", &watch.datacenter), ("filter", &watch.filter), ("name", &watch.name)];
    let parameters = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(
            switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| (name, "true")),
        )
        .extend_pairs(values.into_iter().filter(|(_, value)| !value.is_empty()))
        .extend_pairs(watch.tag.all().iter().map(|tag| ("tag", tag)))
        .finish();
    format!("{path}?{parameters}")
}

async fn follow(consul: Arc<Consul>, watch: Watch) {
    let (query, [first_pause, longest_pause]) = (query(&watch), RETRY_PAUSES);
    let (mut index, mut last, mut pause) = (0, None, first_pause);
    loop {
        let result = match consul.read(format!("{query}&index={index}"), watch.token.clone()).await
        {
            Ok((result, latest)) => {
                // After a restore, the index can be lower.
                (index, pause) = (if latest < index { 0 } else { latest.max(1) }, first_pause);
                result
            }
            Err(error) => {
                tracing::warn!(watch = watch.r#type, %error, "the query of a watch failed; retrying");
                sleep(pause).await;
                pause = longest_pause.min(pause * 2);
                continue;
            }
        };
        if last.as_ref() != Some(&result) {
            let input = format!("{}\n", input(&watch, last.as_ref(), &result));
            if let Err(error) = handle(&watch, index, input).await {
                tracing::warn!(watch = watch.r#type, %error, "the handler of a watch failed");
            }
            last = Some(result);
        }
    }
}

/// What the handler gets.
fn input(watch: &Watch, last: Option<&Value>, result: &Value) -> Value {
    match (&*watch.r#type, result, last) {
        ("key", _, _) => result[0].clone(),
        // The servers keep old events. Their handlers must not run again after each restart.
        ("event", _, None) => Value::Array(Vec::new()),
        ("event", Value::Array(events), Some(Value::Array(handled))) => {
            events.iter().filter(|event| !handled.contains(event)).cloned().collect()
        }
        _ => result.clone(),
    }
}

async fn handle(watch: &Watch, index: u64, input: String) -> Result<(), Refusal> {
    if watch.handler_type != "http" {
        let shell = ["/bin/sh", "-c", &watch.handler].map(str::to_owned);
        let mut command = script::command(if watch.args.is_empty() { &shell } else { &watch.args });
        command.env("CONSUL_INDEX", index.to_string());
        return match script::run(command, input.as_bytes()).await.map_err(Refusal::failed)? {
            (Health::Passing, _) => Ok(()),
            (_, output) => Err(Refusal::failed(format!("its exit status is not 0: {output}"))),
        };
    }
    let handler = &watch.http_handler_config;
    let uri = web::address(&handler.path)
        .ok_or_else(|| Refusal::bad("its path is not a URL with http or https"))?;
    let method = if handler.method.is_empty() { "POST" } else { &handler.method };
    let request = Request::builder()
        .method(method)
        .uri(uri)
        .header("content-type", "application/json")
        .header("x-consul-index", index);
    let request = web::with_headers(request, &handler.header);
    let caller = web::Caller {
        tls: ClientTlsOptions { takes_any: handler.tls_skip_verify, ..Default::default() },
        ..Default::default()
    };
    let patience = if handler.timeout.is_zero() { HTTP_TIMEOUT_DEFAULT } else { handler.timeout.0 };
    let exchange =
        caller.exchange(request.body(Bytes::from(input)).map_err(Refusal::bad)?, OUTPUT_BYTES_MAX);
    let response =
        timeout(patience, exchange).await.map_err(Refusal::failed)?.map_err(Refusal::failed)?;
    if response.status().is_success() {
        Ok(())
    } else {
        Err(Refusal::failed(format!("it answered {}", response.status())))
    }
}
