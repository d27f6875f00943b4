//! Calls between services, through real proxies.

mod calls;
mod certificates;
mod chains;
mod declarations;
mod envoy;
mod faults;
mod foreign;
mod gateways;
mod harness;
mod http;
mod limits;
mod nomad;
mod own_proxy;
mod shares;
mod upgrade;
mod web;
mod xds;
