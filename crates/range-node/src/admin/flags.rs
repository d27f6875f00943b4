//! The command line of the administration.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use quorate_range_placement::NodeNumber;

use crate::address::Address;
use crate::flags::{PEER_ADDRESS, Security};

/// The commands that talk to the peer port of a running cluster.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Move all data away from nodes, and remove them from the cluster
    ///
    /// Shows the progress, and names the ranges that cannot move. The cluster continues if you
    /// interrupt the command. A node stops by itself when it is empty. The replicas of a dead node
    /// are replaced at once.
    #[command(verbatim_doc_comment)]
    Decommission(Box<DecommissionFlags>),
    /// Give up lost nodes, so that ranges without a quorum serve again
    ///
    /// This can lose acknowledged writes. Without --accept-data-loss, it gives up nothing: it repairs
    /// damaged copies from each other, and lists the tables and keys at risk. All other nodes must run.
    #[command(verbatim_doc_comment)]
    Recover(Box<RecoverFlags>),
    /// Find what is wrong with the cluster, and what to do
    ///
    /// Checks quorums, copies, zones, disks, clocks, versions and certificates, and names the nodes
    /// that are safe to stop. Changes nothing. Exits with status 1 if something does not work.
    #[command(verbatim_doc_comment)]
    Doctor(Box<DoctorFlags>),
}

impl AdminCommand {
    /// The word on the command line.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Decommission(_) => "decommission",
            Self::Recover(_) => "recover",
            Self::Doctor(_) => "doctor",
        }
    }

    /// The flags that name the cluster.
    pub fn cluster_mut(&mut self) -> &mut ClusterFlags {
        match self {
            Self::Decommission(flags) => &mut flags.cluster,
            Self::Recover(flags) => &mut flags.cluster,
            Self::Doctor(flags) => &mut flags.cluster,
        }
    }
}

/// The way to a cluster's peer ports. The serving layer's commands turn `url` into the next two fields.
#[derive(Debug, Args)]
pub struct ClusterFlags {
    /// The cluster: a URL with one or more nodes, `dev`, or `env` for PGHOST and PGPORT [default:
    /// QUORATE_SQL_URL, else `env`, else at a terminal `dev`, else this machine].
    #[arg(long, conflicts_with = "peer_address")]
    pub url: Option<String>,
    /// Peer address of any node, or several separated by commas [default: that of the URL's node,
    /// else 127.0.0.1:5480].
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub peer_address: Vec<Address>,
    /// If set, nodes of other clusters refuse the command.
    #[arg(skip)]
    pub id: Option<u64>,
    #[command(flatten)]
    pub(crate) security: Security,
}

impl ClusterFlags {
    /// At least one.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        match &self.peer_address[..] {
            [] => vec![PEER_ADDRESS.parse().expect("a valid address")],
            named => named.to_vec(),
        }
    }
}

/// The flags of `quorate sql decommission`.
#[derive(Debug, Args)]
pub struct DecommissionFlags {
    /// Numbers of the nodes, as `quorate sql nodes` lists them.
    #[arg(value_name = "NODE", required = true, value_delimiter = ',', value_parser = number)]
    pub(super) nodes: Vec<NodeNumber>,
    /// Only check whether all data can move.
    #[arg(long, conflicts_with_all = ["force", "no_wait", "cancel"])]
    pub(super) dry_run: bool,
    /// Begin although some ranges cannot move yet.
    #[arg(long)]
    pub(super) force: bool,
    /// Begin, and exit at once.
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Keep the nodes after all.
    #[arg(long, conflicts_with_all = ["force", "no_wait"])]
    pub(super) cancel: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// The flags of `quorate sql recover`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("recovered").multiple(true))]
pub struct RecoverFlags {
    /// Numbers of the lost nodes. A dry run assumes all nodes that do not answer.
    #[arg(value_name = "NODE", value_delimiter = ',', value_parser = number, group = "recovered")]
    pub(super) nodes: Vec<NodeNumber>,
    /// Give the nodes up for good. This cannot be undone.
    #[arg(long, requires = "recovered")]
    pub(super) accept_data_loss: bool,
    /// Also without a lost node: continue the ranges whose copies are all damaged, or older than a split.
    #[arg(long, group = "recovered")]
    pub(super) damaged: bool,
    /// Do not read the surviving copies first. The recovery can then keep a damaged one.
    #[arg(long)]
    pub(super) no_verify: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// The flags of `quorate sql doctor`.
#[derive(Debug, Args)]
pub struct DoctorFlags {
    /// Fail unless these nodes can stop together, separated by commas.
    #[arg(long, value_name = "NODE", value_delimiter = ',', value_parser = number)]
    pub(super) can_stop: Vec<NodeNumber>,
    /// Also write a support bundle to this new file: findings, settings, events and metrics of all
    /// nodes, without secrets or rows.
    #[arg(long, value_name = "FILE")]
    pub(super) bundle: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "text")]
    pub(super) output: Format,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Format {
    Text,
    Json,
}

fn number(text: &str) -> Result<NodeNumber, &'static str> {
    text.parse().map(NodeNumber).map_err(|_| "expected a node's number, as in `quorate sql nodes`")
}
