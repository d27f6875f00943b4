//! Tests of single crates of the store, without servers. Each module tests one crate.
//!
//! Cargo compiles a library with unit tests twice, and links each test program. So large crates
//! with few tests share this program.

mod consul_cli;

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
