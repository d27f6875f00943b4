//! Warnings that other programs can cause at any rate.

use std::fmt::Arguments;

use quorate_net::rate_limit::RateLimit;

/// One kind of warning. Each has its own limit, so that a frequent one hides no other.
#[derive(Default)]
pub(crate) struct Warning(RateLimit);

impl Warning {
    /// Lines beyond the limit are counted, and appear only at the level `debug`.
    pub(crate) fn log(&self, message: Arguments<'_>) {
        match self.0.report() {
            Some(0) => tracing::warn!("{message}"),
            Some(omitted) => tracing::warn!(omitted, "{message}"),
            None => tracing::debug!("{message}"),
        }
    }
}
