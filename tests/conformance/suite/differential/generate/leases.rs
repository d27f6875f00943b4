//! Generates calls for leases. No lease expires within a sequence.

use testkit::cluster::proto::etcdserverpb as wire;

use super::Generator;
use crate::differential::call::Call;
use crate::differential::leases::CHOSEN;

/// The lease IDs that sequences choose themselves.
pub(in crate::differential) const LEASES: [i64; 3] = [1, 2, 7];
const LEASE_SECONDS: i64 = 3600;
/// More than the maximum.
const TOO_MANY_SECONDS: i64 = 9_000_000_001;

impl Generator {
    /// The ID of a lease that may exist; rarely an ID that is never used.
    pub(super) fn lease(&mut self) -> i64 {
        if self.seldom() {
            return self.rng.pick(&[-1, i64::MAX]);
        }
        let [a, b, c] = LEASES;
        self.rng.pick(&[a, b, c, CHOSEN])
    }

    /// A lease ID for a comparison.
    pub(super) fn compared_lease(&mut self) -> i64 {
        self.rng.pick(&[0, 0, 1, 2, -1, CHOSEN])
    }

    pub(super) fn lease_call(&mut self) -> Call {
        let id = self.lease();
        match self.rng.below(12) {
            0..=4 => {
                // These leases must never be created.
                let odd = self.seldom() || !(LEASES.contains(&id) || id == CHOSEN);
                let ttl = if odd { TOO_MANY_SECONDS } else { LEASE_SECONDS };
                Call::LeaseGrant(wire::LeaseGrantRequest { id, ttl })
            }
            5 => Call::LeaseRevoke(wire::LeaseRevokeRequest { id }),
            6..=8 => {
                let keys = self.rng.chance(800);
                Call::LeaseTimeToLive(wire::LeaseTimeToLiveRequest { id, keys })
            }
            9..=10 => Call::LeaseKeepAlive(wire::LeaseKeepAliveRequest { id }),
            _ => Call::LeaseLeases,
        }
    }
}
