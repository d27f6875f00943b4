#![doc = include_str!("../README.md")]

pub mod auth;
pub mod etcd;
pub mod gateway;
pub mod http;
pub mod lease;
pub mod machine;
pub mod metrics;
mod off_thread;
mod proposal;
#[doc(hidden)]
pub mod proto;
pub mod recent_requests;
mod slow;
#[cfg(test)]
mod test_member;
pub mod traces;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
