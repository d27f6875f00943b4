//! Tables for the decisions about copies, forks, recoveries and witnesses. The simulator combines them.

mod admission;
mod elections;
mod inventory;
mod mark;
mod recovery;
mod witnesses;
