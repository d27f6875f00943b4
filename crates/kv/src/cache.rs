//! The cache of latest values, beside their keys in the index. Most reads want the latest value,
//! and then touch nothing else. When the cache exceeds its budget, a sweep visits the keys in
//! order, and drops values that were not read since its last visit. (This is the clock algorithm.
//! It needs one bit for each value, where a list in order of use needs two pointers, and changes
//! with every read.)

use crate::kv::Kv;
use crate::request::RangeRequest;
use crate::response::RangeResponse;

impl Kv {
    /// Runs a slice of the sweep if the cache exceeds its budget
    /// ([`cached_bytes_max`](crate::KvConfig::cached_bytes_max)). Returns whether it still does.
    /// Each [`apply`](Self::apply) runs a slice too, so call this only when idle.
    pub fn sweep_step(&mut self) -> bool {
        let bytes_max = self.config.cached_bytes_max;
        if self.index.cached_bytes() <= bytes_max {
            return false;
        }
        let (hand, keys_max) = (self.sweep_hand.take(), self.config.sweep_slice_keys);
        self.sweep_hand = self.index.sweep(hand.as_deref(), keys_max, bytes_max);
        self.index.cached_bytes() > bytes_max
    }

    /// Changes [`cached_bytes_max`](crate::KvConfig::cached_bytes_max), and then works as
    /// [`sweep_step`](Self::sweep_step).
    pub fn limit_cache(&mut self, bytes_max: usize) -> bool {
        self.config.cached_bytes_max = bytes_max;
        self.sweep_step()
    }

    /// Caches the values of a response that are still the latest. Use it only for small responses:
    /// a large one would replace values that are read more often.
    pub fn warm(&mut self, request: &RangeRequest, response: &RangeResponse) {
        if request.keys_only {
            return;
        }
        for record in &response.kvs {
            self.index.warm(record);
        }
        self.sweep_after(response.kvs.len());
    }

    /// Runs up to one slice for each new value, and at least one, so that the sweep keeps pace.
    pub(crate) fn sweep_after(&mut self, new_values: usize) {
        for _ in 0..new_values.max(1) {
            if !self.sweep_step() {
                break;
            }
        }
    }
}
