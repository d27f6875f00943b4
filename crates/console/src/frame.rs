//! The figures that a page receives once a second. `web/src/console/frame.ts` has the same types.
//!
//! IDs are hexadecimal texts, because JavaScript's numbers have only 53 bits.

use quorate_store_service::doctor::Finding;
use serde::{Deserialize, Serialize, Serializer};

use crate::history::Point;
use crate::leaders::Leadership;
use crate::services::Services;
use crate::traffic::{Slow, Traffic};

#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) overview: Overview,
    pub(crate) details: Details,
}

/// The page calls the flag `is_failure`, whereas the doctor's JSON output has `failure`.
fn serialize_findings<S: Serializer>(findings: &[Finding], out: S) -> Result<S::Ok, S::Error> {
    out.collect_seq(findings.iter().map(|Finding { is_failure, problem, remedy }| {
        serde_json::json!({ "is_failure": is_failure, "problem": problem, "remedy": remedy })
    }))
}

/// What every user may see, as in `Maintenance.Status`, `Cluster.MemberList` and `/metrics`.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    pub(crate) at_ms: u64,
    pub(crate) version: String,
    pub(crate) own: String,
    pub(crate) leader: Option<String>,
    pub(crate) term: u64,
    pub(crate) members: Vec<Member>,
    /// As `quorate doctor` prints them.
    #[serde(serialize_with = "serialize_findings")]
    pub(crate) findings: Vec<Finding>,
    /// Changes with every user, role and permission.
    pub(crate) auth_revision: u64,
    pub(crate) leaders: Vec<Leadership>,
    /// `None` in the first second.
    pub(crate) traffic: Option<Traffic>,
    pub(crate) store: Store,
    pub(crate) memory: Memory,
    pub(crate) disks: Vec<Disk>,
    pub(crate) lease_count: usize,
    pub(crate) watcher_count: usize,
    pub(crate) alarms: Vec<Alarm>,
    pub(crate) repairs: u64,
    pub(crate) is_quarantined: bool,
}

/// What only the role `root` may see, because it names keys, leases, services or files.
#[derive(Debug, Serialize)]
pub(crate) struct Details {
    pub(crate) slowest: Vec<Slow>,
    pub(crate) leases: Vec<Lease>,
    pub(crate) services: Services,
    pub(crate) damage: Vec<Damage>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) client_urls: Vec<String>,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) is_voter: bool,
    /// Whether it waits to be promoted. An added voter that still catches up does not.
    pub(crate) is_learner: bool,
    pub(crate) is_connected: bool,
    /// `None` if it does not answer.
    pub(crate) status: Option<Status>,
    /// `None` also if it has no console.
    pub(crate) process: Option<Process>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) version: String,
    pub(crate) commit: String,
    pub(crate) uptime_ms: u64,
    /// The end of its history.
    pub(crate) latest: Option<Point>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Status {
    pub(crate) role: String,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) applied: u64,
    /// Committed entries that it has not applied.
    pub(crate) lag: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Store {
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
    pub(crate) keys: usize,
    pub(crate) file_bytes: u64,
    pub(crate) used_bytes: u64,
    pub(crate) quota_bytes: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Memory {
    /// `None` without `/proc`.
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) budget_bytes: usize,
    /// The index of keys and the cached values.
    pub(crate) keys_bytes: usize,
}

#[derive(Debug, Serialize)]
pub(crate) struct Disk {
    pub(crate) directory: &'static str,
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Alarm {
    pub(crate) member: String,
    pub(crate) kind: &'static str,
}

#[derive(Debug, Serialize)]
pub(crate) struct Lease {
    pub(crate) id: String,
    pub(crate) ttl_seconds: i64,
    pub(crate) keys: usize,
    /// Whether it has more keys than were counted.
    pub(crate) has_more_keys: bool,
}

/// Damage that a member found in its data.
#[derive(Clone, Debug, Serialize)]
pub struct Damage {
    /// When, in milliseconds since 1970.
    pub at_ms: u64,
    /// The error that revealed it.
    pub cause: String,
}

pub(crate) fn hex(id: u64) -> String {
    format!("{id:x}")
}
