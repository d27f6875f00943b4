//! This package has no code: only its manifest matters.
//!
//! Cargo joins the features that all selected packages ask for, but counts dev-dependencies only when
//! it builds tests. One feature that differs would make `cargo test` compile that crate again after
//! `cargo run`, and all crates above it. So the dev-dependencies that change a feature are ordinary
//! dependencies here. The program does not depend on this package, and links none of them.
//!
//! A command that selects packages with `-p` gets the same features by adding `-p features`.
//! `cargo xtask tidy` fails if a dependency is missing here.
