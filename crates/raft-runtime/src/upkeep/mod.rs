//! Looks after the files of a member, for the server and the library alike. Each of these hosts adds
//! only the format of its state, and its [`Wording`].
//!
//! | when | what |
//! |---|---|
//! | before a start | a [`Start`](start::Start) founds a cluster, joins one, or finds the member's log |
//! | at a start | [`read_log`] and [`finish_log`] accept the damage that peers can repair |
//! | with open data | a [`Launch`] opens the mark, and starts the threads |
//! | while it runs | a [`Scrubber`] looks for damage, and a [`RepairLog`] reports it |
//! | after a stop | a [`Healer`] chooses the [`Remedy`], such as a [`Rejoin`] |
//! | after a second founding | a [`Superseded`] member joins the first, or waits for an operator |
//! | after a clone | a [`Separation`] makes a cluster of its own from the copies |
//! | after the loss of a majority | an operator makes one [`Survivor`] the only member |

mod dry_disk;
mod fresh_log;
mod healing;
mod history_file;
mod launch;
mod lost_writes;
mod opening;
mod paths;
mod recovery;
mod rejoin;
mod repair_news;
mod scrub;
mod separation;
mod space;
mod split;
pub mod start;
mod wording;

pub use dry_disk::DryDisk;
pub use fresh_log::finish as finish_recovery;
pub use healing::{problem_of_refused_log, problem_of_stop, remedy};
pub(crate) use history_file::HistoryKeeper;
pub use history_file::{HISTORY_FILE, HistoryFile};
pub use launch::{Launch, LaunchError};
pub use lost_writes::LostWrites;
pub use opening::{FoundState, OpenError, OpenedLog, finish_log, preview_log, read_log};
pub use paths::{DataPaths, LOG_DIRECTORY, replace_file};
pub use quorate_raft_founding::healing::{Healer, Problem, Remedy};
pub use quorate_raft_founding::recovery::{Answer, Refusal, Up};
pub use recovery::{KnownMember, Survivor, replay};
pub use rejoin::Rejoin;
pub use repair_news::RepairLog;
pub(crate) use repair_news::Reporter;
pub use scrub::{Interrupted, Scrubber, evict, not_now, repeat_passes, rest};
pub use separation::Separation;
pub use space::{ROOM_WAIT_DEFAULT, wait_for_room};
pub use split::{SplitError, Superseded};
pub use wording::Wording;
