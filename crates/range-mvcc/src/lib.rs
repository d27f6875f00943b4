#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod apply;
mod batch;
mod changes;
mod command;
mod deletions;
mod garbage;
mod intent;
mod intent_keys;
mod journal;
mod key_list;
mod key_state;
mod layout;
mod load;
mod lookup;
mod loss;
mod prepare;
mod read;
mod replay;
mod resolve;
mod scan;
mod split;
mod state;
mod store;
mod survey;
mod sweep;
mod transaction;
mod versions;
mod writers;

pub use apply::apply;
pub use changes::{ChangePage, ChangeQuery, ChangeStop, KeyChange};
pub use command::{
    COMMAND_BYTES_MAX, Claim, Command, CommitOne, FIRST_DATA_BYTE, KEY_BYTES_MAX, NOTE_MARK,
    Outcome, PIECE_BYTES, PIECE_MARK, Prepare, Refusal, Resolution, Target, VALUE_BYTES_MAX,
    Verdict, claim_bytes, is_piece,
};
pub use garbage::{GarbageKind, GarbagePage, StoredKey};
pub use intent::{Change, Expect, Intent, LockMode, Seen, Step, prune};
pub use journal::{Journal, JournalPosition};
pub use key_list::KeyList;
pub use key_state::{KeyState, Version};
pub use layout::{StorageError, StoredRows, append_postcard, stored_spans, timestamp_of_row};
pub use load::{LOADED, Load, LoadRow};
pub use lookup::Finder;
pub use loss::{batched_keys, forget_lost_keys, keys_of_lost_intents, lost_keys};
pub use read::{Fate, Filter, OwnWrites, Page, Query, Row, RowRef, Selection};
pub use replay::Replay;
pub use scan::{Direction, is_single_key};
pub use split::{SplitPoint, split, split_point, stored_bytes};
pub use state::RangeState;
pub use store::Store;
pub use survey::{DeadSpan, Survey};
pub use transaction::{
    Decision, Epoch, Pass, Record, Sequence, TransactionId, TransactionMeta, Void,
};
pub use writers::Writers;
