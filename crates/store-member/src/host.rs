//! Looks up the disks and certificates of a member, for its metrics and for `quorate doctor`.

use std::path::PathBuf;

use quorate_disk::{Reserve, Space};
use quorate_net::tls::certificate_expires;
use quorate_store_service::metrics::{DiskSpace, FlagPath, Host};

use crate::config::ServerConfig;
use crate::space::Reserves;

/// The host of a running member, which has learnt more about its disks than they report.
#[derive(Debug)]
pub(crate) struct RunningHost {
    pub(crate) config: ServerConfig,
    pub(crate) reserves: Reserves,
}

impl Host for RunningHost {
    fn build(&self) -> (&str, &str) {
        self.config.build()
    }

    fn quota_bytes(&self) -> Option<u64> {
        self.config.quota_bytes
    }

    fn disks(&self) -> Vec<DiskSpace> {
        disks(&self.reserves)
    }

    fn paths(&self) -> Vec<FlagPath> {
        self.config.paths()
    }

    fn certificates(&self) -> Vec<(&'static str, i64)> {
        self.config.certificates()
    }
}

fn disks(Reserves { data, log }: &Reserves) -> Vec<DiskSpace> {
    let space = |directory, reserve: &Reserve| {
        let Space { total, free } = reserve.space().ok()?;
        Some(DiskSpace { directory, free_bytes: free, total_bytes: total })
    };
    [space("data", data), space("log", log)].into_iter().flatten().collect()
}

impl Host for ServerConfig {
    fn build(&self) -> (&str, &str) {
        (quorate_version::VERSION, quorate_version::commit())
    }

    fn quota_bytes(&self) -> Option<u64> {
        self.quota_bytes
    }

    fn disks(&self) -> Vec<DiskSpace> {
        disks(&Reserves::new(self.directories()))
    }

    fn paths(&self) -> Vec<FlagPath> {
        let flags =
            [("data-dir", Some(&self.data_directory)), ("wal-dir", self.wal_directory.as_ref())];
        let absolute = |(flag, path): (_, Option<&PathBuf>)| {
            Some(FlagPath { flag, path: std::path::absolute(path?).ok()? })
        };
        flags.into_iter().filter_map(absolute).collect()
    }

    fn certificates(&self) -> Vec<(&'static str, i64)> {
        let files = [
            ("cert-file", self.client_tls.cert_file.as_deref()),
            ("peer-cert-file", self.peer_tls.cert_file.as_deref()),
            ("peer-client-cert-file", self.peer_tls.client_cert_file.as_deref()),
        ];
        let files = files.into_iter();
        files.filter_map(|(flag, file)| Some((flag, certificate_expires(file?)?))).collect()
    }
}
