//! Calls between services, through real proxies.

mod calls;
mod certificates;
mod faults;
mod foreign;
mod harness;
mod limits;
mod own_proxy;
