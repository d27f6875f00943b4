//! The command line.

use std::num::NonZeroU16;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_range_node::{
    Address, AdminCommand, ClusterFlags, InitFlags, SeparateFlags, StartFlags, local_address,
};

use crate::table::{Format, Style};
use crate::{BackupFlags, BackupKeyFlags, BackupsFlags, RestoreFlags, ShellFlags};

/// The commands below `quorate sql`.
#[derive(Debug, Subcommand)]
pub enum SqlCommand {
    /// Run one node of the database
    ///
    /// Without --join, an empty node founds a cluster of one, which needs --join before it grows.
    /// With --join, it joins the cluster of those nodes, or waits for `quorate sql init` if they
    /// have none yet. Addresses other than loopback need certificates or --insecure.
    #[command(verbatim_doc_comment)]
    Start(Box<NodeFlags>),
    /// Found a cluster from the nodes that wait with --join
    ///
    /// All nodes of the list must run. It is safe to repeat this command, on any of them.
    #[command(verbatim_doc_comment)]
    Init(Box<InitFlags>),
    /// Run SQL statements, at a prompt or from files
    ///
    /// Reads statements from standard input, unless -c or -f is given. Outside a terminal, it stops at
    /// the first error. The password comes from the URL, PGPASSWORD or a prompt.
    #[command(verbatim_doc_comment)]
    Shell(ShellFlags),
    /// Open a shell as postgres after a lost password or another lockout
    ///
    /// Run it beside a running node, as that node's user or as root. Passwords, NOLOGIN, access rules
    /// and stored settings do not apply. The node logs the login and its statements.
    #[command(verbatim_doc_comment)]
    Rescue(crate::RescueFlags),
    /// Print the changes of tables, one JSON object on each line
    ///
    /// Whole transactions appear in commit order. After a lost connection, the command resumes on
    /// any node of the URL, and neither skips nor repeats a line.
    #[command(verbatim_doc_comment)]
    Feed(Box<crate::FeedFlags>),
    /// Check indexes, keys and stored values, while the cluster serves
    ///
    /// It names each damaged row, and what to do about it. It changes nothing.
    ///
    /// Exit status: 3 if it has found a problem, and 1 if it could not check everything.
    #[command(verbatim_doc_comment)]
    Check(Box<crate::CheckFlags>),
    /// List the nodes, with their state and size
    ///
    /// With --peer-address, or without a quorum, it lists their addresses, and which of them answer.
    #[command(verbatim_doc_comment)]
    Nodes(Box<NodesFlags>),
    /// List the ranges, with their table, nodes and size.
    Ranges(ListFlags),
    /// Back up all databases, while the cluster serves
    ///
    /// The backup is incremental if the location has the previous one. For a schedule, set
    /// quorate.backup_to with ALTER SYSTEM.
    #[command(verbatim_doc_comment)]
    Backup(BackupFlags),
    /// List or verify backups. With a location, this needs no cluster.
    Backups(BackupsFlags),
    /// Make a secret key for encrypted backups, and print its public key.
    BackupKey(BackupKeyFlags),
    /// Restore a cluster, a database or a table, as of any moment that the backups cover
    ///
    /// It verifies the backups first, and replaces no data. Without --database, the cluster must
    /// be empty. If you interrupt the command, nothing is restored.
    #[command(verbatim_doc_comment)]
    Restore(Box<RestoreFlags>),
    /// Move a database in from PostgreSQL 14 to 18, while that serves
    ///
    /// Run it with --check, then with --follow, and beside that with --switch. The copy gets the
    /// name of the source, unless --url names another database than postgres.
    ///
    /// Exit status: 1 if nothing was switched, 4 if a switch is unfinished, and 5 if a client has
    /// written to PostgreSQL after the switch.
    #[command(verbatim_doc_comment)]
    Import(Box<crate::ImportFlags>),
    /// Make a cluster of its own from copies of the nodes' directories
    ///
    /// Run it on each copy before its start, with the same --name. The new cluster never calls the
    /// original, and leaves its backups alone. The directory cannot return to the original.
    #[command(verbatim_doc_comment)]
    Separate(SeparateFlags),
    /// The commands for the peer port.
    #[command(flatten)]
    Admin(AdminCommand),
}

/// The flags of `quorate sql start`.
#[derive(Debug, Args)]
pub struct NodeFlags {
    #[command(flatten)]
    pub(crate) port: PortFlags,
    #[command(flatten)]
    pub(crate) node: StartFlags,
}

#[derive(Debug, Args)]
pub(crate) struct PortFlags {
    /// Address on which to serve PostgreSQL's protocol.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:5432", value_parser = local_address)]
    pub(crate) sql_address: Address,
    /// File with the password of the user postgres. It counts until ALTER USER sets one.
    #[arg(long, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// File with the secret keys of encrypted backups. Each restore reads it, and backups do not need it.
    #[arg(long, value_name = "FILE")]
    pub(crate) backup_key_file: Option<PathBuf>,
    /// File with access rules, in PostgreSQL's format for host-based authentication. SIGHUP reloads it.
    #[arg(long, value_name = "FILE")]
    pub(crate) hba_file: Option<PathBuf>,
    /// Maximum number of SQL sessions on this node [default: one for each 2MiB of --memory].
    #[arg(long, value_name = "N")]
    pub(crate) max_connections: Option<NonZeroU16>,
    /// Serve no console at --http-address, so that this port accepts no logins or queries.
    #[arg(long)]
    pub(crate) no_console: bool,
    /// Locale of a new cluster's databases, such as en_US.UTF-8 or C. Give all founders the same. An
    /// existing cluster keeps its own.
    #[arg(long, value_name = "NAME", value_parser = parse_locale)]
    #[arg(default_value = quorate_sql_session::FOUNDING_LOCALE)]
    pub(crate) locale: String,
}

/// Reads the value of `--locale`.
///
/// # Errors
/// The accepted forms, for an unknown name.
pub fn parse_locale(name: &str) -> Result<String, String> {
    quorate_sql_session::check_locale(name)
        .map(|()| name.into())
        .map_err(|error| error.hint.clone().unwrap_or_default())
}

#[derive(Debug, Args)]
pub(crate) struct UrlFlag {
    /// The cluster: a URL with one or more nodes, `dev`, or `env` for PGHOST and PGPORT [default:
    /// QUORATE_SQL_URL, else `env`, else at a terminal `dev`, else this machine].
    #[arg(long)]
    pub(crate) url: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct FormatFlags {
    /// Print rows as CSV.
    #[arg(long)]
    csv: bool,
    /// Print each row as a JSON object on one line.
    #[arg(long, conflicts_with = "csv")]
    json: bool,
}

impl FormatFlags {
    pub(crate) fn style(&self) -> Style {
        Style::new(match (self.csv, self.json) {
            (true, _) => Format::Csv,
            (_, true) => Format::Json,
            _ => Format::Aligned,
        })
    }
}

/// The flags of `quorate sql ranges`.
#[derive(Debug, Args)]
pub struct ListFlags {
    #[command(flatten)]
    pub(crate) cluster: UrlFlag,
    #[command(flatten)]
    pub(crate) format: FormatFlags,
}

/// The flags of `quorate sql nodes`.
#[derive(Debug, Args)]
pub struct NodesFlags {
    #[command(flatten)]
    pub(crate) format: FormatFlags,
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
}
