//! Continues with a member that has given way to an earlier founding of its group.

use quorate_raft_runtime::upkeep::Superseded;

use crate::config::Config;
use crate::error::Cause;

/// How a member continues after [`StartError::SecondGroup`](crate::StartError::SecondGroup).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Split {
    /// It joins the first group. Its data stays in `log.discarded` and `snapshots.discarded`.
    Join,
    /// It serves its own data again, beside the first group.
    Continue,
}

impl Split {
    /// Stores the choice in the directory of the stopped member. Blocks. Start the member afterwards.
    ///
    /// # Errors
    /// The member has not stopped for another group, or its disk fails.
    pub fn choose(self, config: &Config) -> Result<(), Cause> {
        let chosen = Superseded::require(&config.paths()).and_then(|member| match self {
            Self::Join => member.set_data_aside(),
            Self::Continue => member.keep(),
        });
        chosen.map_err(Cause::new)
    }
}
