//! Calls between services, through real proxies.

mod calls;
mod certificates;
mod envoy;
mod faults;
mod foreign;
mod harness;
mod limits;
mod own_proxy;
mod shares;
mod xds;
