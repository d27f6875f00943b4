#![doc = include_str!("../README.md")]

mod agent;
pub mod detours;
pub mod files;
mod inheritance;
pub mod probes;
pub mod registrations;
mod sidecars;

pub use agent::{
    Agent, Catalog, CheckState, Contents, Enrolled, Holdings, Options, Proposed, Reader, Reported,
    ShownRejection, Space, Subject, load, removed, synchronize,
};
pub use inheritance::inherit;
pub use sidecars::SidecarSettings;

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
