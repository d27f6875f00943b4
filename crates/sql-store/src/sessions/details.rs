//! What sessions report about themselves beside their activity.

use serde::{Deserialize, Serialize};

/// The part of an [`Activity`](super::Activity) that its frozen format lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SessionDetails {
    /// Present if its client uses TLS.
    pub encryption: Option<Encryption>,
    /// The result of `pg_current_xact_id`, once its open transaction has drawn one.
    pub transaction_id: Option<i64>,
    /// Present while it runs a long task.
    pub progress: Option<super::Progress>,
}

/// What a TLS handshake has chosen.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Encryption {
    /// Such as `TLSv1.3`.
    pub version: String,
    /// The cipher suite, as IANA names it.
    pub cipher: String,
    /// The length of its key.
    pub bits: u16,
}
