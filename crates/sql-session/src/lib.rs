#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod access_rules;
mod answer;
mod backups;
mod cache;
mod channels;
mod copy;
mod environment;
mod feed;
mod functions;
mod identity;
mod interrupt;
mod large_objects;
mod latencies;
mod locale;
mod logging;
mod notices;
mod options;
mod output;
mod planning;
mod protocol;
mod reads;
mod routines;
mod runner;
mod service;
mod session;
mod settings;
mod slots;
mod supervision;
mod views;

pub use access_rules::{AccessRules, ListedRule};
pub use answer::Answer;
pub use backups::{
    BackupKind, BackupProgress, Backups, Completion, ListedBackup, RestoreRequest, TableRequest,
};
pub use interrupt::{Cause, Interrupt, StreamGuard};
pub use latencies::Latencies;
pub use locale::{AsciiCase, FOUNDING_LOCALE, check_locale, databases_with_ascii_case};
pub use logging::{LogLevel, LogLine, LogThrottle};
pub use protocol::{
    Bind, Client, Format, Formats, FunctionCall, Named, Parse, Request, Response, Series, Status,
};
pub use quorate_sql_functions::matches_regex;
pub use quorate_sql_plan::ResultColumn;
pub use quorate_sql_schema::Pending;
pub use quorate_sql_store::Encryption;
pub use reads::{Moment, position_time};
pub use runner::CHANGED_RESULT_TYPE;
pub use service::{Counters, Limits, Password, Platform, Service};
pub use session::{Deadline, Login, Session};

/// Self-contained parts, public for their tests. Unit tests would compile this crate a second time.
pub mod parts {
    pub use crate::copy::dialect::{Dialect, Forced, Syntax};
    pub use crate::copy::reader::Reader;
    pub use crate::logging::secrets::{concealed, may_have_secret};
    pub use crate::planning::choice::Choice;
}
