//! The measured program: `quorate-sql-tested`, or the whole `quorate`.

use std::path::Path;

use sql_tests::cluster::Cluster;
use sql_tests::network::Network;
use testkit::{database, process};

use crate::Options;

pub(crate) struct Program {
    build: database::Program,
    flags: String,
    network: Network,
}

impl Program {
    pub(crate) async fn new(given: Option<&Path>, options: &Options) -> Self {
        let own =
            std::env::current_exe().expect("it has a path").with_file_name("quorate-sql-tested");
        let path = given.unwrap_or(&own).canonicalize().expect("the program is a file");
        let mut help = process::program(&path);
        help.args(["sql", "--help"]);
        let is_whole = process::run(help).await.status == Some(0);
        let prefix: &[&str] = if is_whole { &["sql"] } else { &[] };
        Self {
            build: database::Program { prefix, ..database::Program::sql(&path) },
            flags: options.server_flags.clone(),
            network: options.network(),
        }
    }

    /// Starts three new nodes, with more flags that are separated by spaces.
    pub(crate) async fn cluster(&self, flags: &str) -> Cluster {
        self.nodes(3, flags).await
    }

    /// The same for any number of nodes.
    pub(crate) async fn nodes(&self, count: usize, flags: &str) -> Cluster {
        let flags = Vec::from_iter(self.flags.split_whitespace().chain(flags.split_whitespace()));
        let mut cluster = Cluster::prepare(self.build.clone(), count, &flags);
        for node in &mut cluster.nodes {
            node.advertised = Some(self.network.route(&node.peer));
        }
        (0..count).for_each(|index| cluster.start_node(index));
        cluster.init().await
    }
}
