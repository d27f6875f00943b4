//! Tables for the decisions about copies, forks and witnesses. The simulator combines them.

mod elections;
mod mark;
mod witnesses;
