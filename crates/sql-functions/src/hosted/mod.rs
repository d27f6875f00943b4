//! The functions whose bodies live in higher layers: the executor, the session and the catalog.
//!
//! Their definitions hold enums, which those layers match exhaustively. So the compiler finds a
//! function without a body.

pub(crate) mod catalog;
pub(crate) mod effect;
pub(crate) mod inquiry;
pub(crate) mod large_object;
pub(crate) mod monitoring;
pub(crate) mod window;
