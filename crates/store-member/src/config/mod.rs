//! The configuration of a member. It is checked completely before any file or port is opened. Every
//! error is one line that names the flag and the remedy.

mod backups;
mod flags;
mod server;
mod threads;

pub(crate) use backups::{BackupOptions, Retention, Secrecy};
pub use flags::{Class, FlagError, Flags, USAGE_HINT, class_help, flag_help};
pub use quorate_process::units::{parse_duration, parse_duration_in, parse_size};
pub use server::{
    AuthOptions, AutoCompaction, ClusterMember, ConfigError, ConnectionOptions, ConsulOptions,
    CorruptionChecks, Directories, Discovery, DnsDiscovery, HttpOptions, InitialState, JwtOptions,
    LeaseMode, LogFormat, LogOptions, LogOutput, MemoryBudget, RegistryDiscovery, ServerConfig,
    SlowLimits, TlsOptions, TlsSide, TlsVersion, TokenOptions, TraceOptions, own_address,
};
pub(crate) use server::{PeerCheck, SAMPLES_MAX, members_by_name};
pub(crate) use threads::Resources;

pub use quorate_net::url::{Url, UrlError};
