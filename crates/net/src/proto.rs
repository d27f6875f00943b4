//! The generated types of `peer.proto`. They are in the repository, because their generator would add 30
//! crates to every build of the library. `tests/features/build.rs` checks them.

#[allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::all,
    clippy::too_many_lines,
    clippy::semicolon_if_nothing_returned,
    reason = "generated; the .proto file carries the documentation"
)]
mod generated {
    include!("../proto/quorate.peer.rs");
}

pub(crate) use generated::*;
