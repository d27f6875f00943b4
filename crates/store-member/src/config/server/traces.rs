//! Options of OpenTelemetry traces.

use quorate_net::url::Url;

use super::super::flags::Flags;
use super::error::ConfigError;

/// The unit of `--distributed-tracing-sampling-rate`.
pub(crate) const SAMPLES_MAX: u32 = 1_000_000;

/// Where to send traces, and how many: `--enable-distributed-tracing`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceOptions {
    /// The collector, which speaks OTLP over gRPC: `--distributed-tracing-address`.
    pub collector: Url,
    /// `--distributed-tracing-service-name`.
    pub service_name: String,
    /// `--distributed-tracing-instance-id`.
    pub instance_id: Option<String>,
    /// How many of a million requests to trace, if their clients do not decide it:
    /// `--distributed-tracing-sampling-rate`.
    pub samples_per_million: u32,
}

impl TraceOptions {
    /// `None` if traces are off. As in etcd, the other flags are checked only if they are on.
    pub(super) fn from_flags(flags: &Flags) -> Result<Option<Self>, ConfigError> {
        const ADDRESS: &str = "distributed-tracing-address";
        const RATE: &str = "distributed-tracing-sampling-rate";
        if !flags.is_on("enable-distributed-tracing") {
            return Ok(None);
        }
        let address = flags.value(ADDRESS);
        let address = address.strip_prefix("http://").unwrap_or(address);
        let collector = Url::parse(&format!("http://{address}"))
            .map_err(|error| ConfigError::Url { flag: ADDRESS, error })?;
        let instance_id = flags.value("distributed-tracing-instance-id");
        Ok(Some(Self {
            collector,
            service_name: flags.value("distributed-tracing-service-name").to_owned(),
            instance_id: Some(instance_id.to_owned()).filter(|id| !id.is_empty()),
            samples_per_million: match flags.value(RATE) {
                "0" => 0,
                _ => flags.positive_up_to(RATE, SAMPLES_MAX.into())?,
            },
        }))
    }
}
