#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod event;
mod feed;
mod large;
mod notify;
mod poll;
mod recent;
mod regroupings;
mod schema;
mod service;
mod sorter;
mod spilled;
mod table_rows;
mod transaction;
mod window;

pub use event::{Detail, Event, Options, Selector, Start};
pub use feed::Feed;
pub use notify::{Listener, Notifier, NotifierStats};
pub use service::{FeedStats, Feeds};
pub use spilled::{Side, SpilledValues};
