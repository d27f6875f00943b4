//! Restores with real tools, for each kind of process, each tool, and backups of running and of crashed
//! processes. A restore serves by itself or names one command, and loses no write that another
//! process still has.

use std::time::Duration;

use testkit::process::skipped;
use tokio::time::sleep;

use super::kinds::{Kind, Process};
use super::tools::{Tool, has_rotated, put_on_btrfs, shell};

/// Below the limit of a value in each kind of process.
const LARGE_VALUE_BYTES: usize = 1_000_000;
/// rsync skips a file with the same size and the same second of its last change.
const RSYNC_PRECISION: Duration = Duration::from_millis(1100);

/// What a process does during its backup.
#[derive(Clone, Copy)]
enum Moment {
    /// It takes writes, so each file is from another moment.
    Running,
    Crashed,
}

struct Cell {
    processes: [Process; 3],
    tool: Tool,
    moment: Moment,
}

impl Cell {
    /// Backs up the first processes, one after the other. They run again afterwards.
    async fn back_up(&mut self, count: usize) {
        let directories = self.processes.each_ref().map(|it| it.server().data_directory());
        let tool = self.tool;
        let backups = async {
            for directory in &directories[..count] {
                tool.back_up(directory).await;
            }
        };
        match self.moment {
            Moment::Running => {
                let load = async {
                    loop {
                        self.processes[1].write("load", 100).await;
                    }
                };
                tokio::select! { () = backups => {}, _ = load => {} }
            }
            Moment::Crashed => {
                self.processes[..count].iter_mut().for_each(Process::kill);
                backups.await;
                self.processes[..count].iter_mut().for_each(Process::start);
            }
        }
        // Sleep (timer): the next write must give the log a later time than it has in the backup.
        sleep(RSYNC_PRECISION).await;
    }

    /// Kills the first processes, restores their backups, and starts them.
    async fn restore(&mut self, count: usize) {
        self.processes[..count].iter_mut().for_each(Process::kill);
        for process in &self.processes[..count] {
            self.tool.restore(&process.server().data_directory()).await;
        }
        self.processes[..count].iter_mut().for_each(Process::start);
    }

    /// The restored process and a lagging one are a majority, and both lack a write.
    async fn one_waits_for_the_process_with_the_write(&mut self) {
        // An election stores the mark, so it comes first. The mark must then follow the log by itself.
        self.processes[2].kill();
        self.processes[1].write("elected", 0).await;
        while !has_rotated(&self.processes[0].server().data_directory()) {
            self.processes[1].write("large", LARGE_VALUE_BYTES).await;
        }
        self.processes[1].write("rotated", 0).await;
        self.back_up(1).await;
        self.processes[1].write("acknowledged", 0).await;
        self.processes[..2].iter_mut().for_each(Process::kill);
        self.restore(1).await;

        let [restored, intact, lagging] = &mut self.processes;
        lagging.start();
        tokio::select! {
            () = restored.until_it_names_vouch() => {}
            has = lagging.has("acknowledged") => panic!("they serve, and have the write: {has}"),
        }
        intact.start();
        self.assert_all_have("acknowledged").await;
    }

    async fn one_serves_beside_an_intact_majority(&mut self) {
        self.back_up(1).await;
        self.processes[0].write("after-one", 0).await;
        self.restore(1).await;
        self.assert_all_have("after-one").await;
    }

    async fn all_serve_by_themselves(&mut self) {
        self.processes[0].write("before-all", 0).await;
        self.back_up(3).await;
        for process in &self.processes {
            process.write("after-all", 0).await;
        }
        self.restore(3).await;
        self.assert_all_have("before-all").await;
        for process in &self.processes {
            process.write("restored", 0).await;
        }
    }

    /// Uses the backups of all.
    async fn a_majority_serves_after_one_command(&mut self) {
        self.processes[2].kill();
        self.restore(2).await;
        for process in &self.processes[..2] {
            process.until_it_names_vouch().await;
        }
        for process in &self.processes[..2] {
            process.vouch().await;
        }
        self.processes[0].write("vouched", 0).await;
        assert!(self.processes[1].has("before-all").await);
    }

    async fn assert_all_have(&self, key: &str) {
        for (index, process) in self.processes.iter().enumerate() {
            assert!(process.has(key).await, "process {index} lacks the key {key}");
        }
    }
}

async fn run_cell(kind: Kind, tool: Tool, moment: Moment) {
    let mut cell = Cell { processes: Process::three(kind), tool, moment };
    let mut volumes = Vec::new();
    for process in cell.processes.iter().filter(|_| tool == Tool::Btrfs) {
        let Some(volume) = put_on_btrfs(&process.server().data_directory()).await else {
            return skipped("a snapshot needs root and btrfs-progs");
        };
        volumes.push(volume);
    }
    Process::found(&mut cell.processes).await;
    cell.one_waits_for_the_process_with_the_write().await;
    cell.one_serves_beside_an_intact_majority().await;
    cell.all_serve_by_themselves().await;
    cell.a_majority_serves_after_one_command().await;
}

/// Makes a test for each cell, such as `etcd::rsync::running`.
macro_rules! matrix {
    ($($kind_name:ident: $kind:expr),*; $tools:tt) => {
        $(mod $kind_name { use super::*; matrix!($kind, $tools); })*
    };
    ($kind:expr, [$($tool_name:ident: $tool:expr),*]) => {
        $(mod $tool_name {
            use super::*;

            #[tokio::test]
            #[ignore = "needs rsync and btrfs-progs: cargo xtask copy-tools"]
            async fn running() {
                run_cell($kind, $tool, Moment::Running).await;
            }

            #[tokio::test]
            #[ignore = "needs rsync and btrfs-progs: cargo xtask copy-tools"]
            async fn crashed() {
                run_cell($kind, $tool, Moment::Crashed).await;
            }
        })*
    };
}

matrix!(
    etcd: Kind::Etcd, consul: Kind::Consul, library: Kind::Library, database: Kind::Database;
    [rsync: Tool::Rsync, tar: Tool::Tar, cp: Tool::Cp, btrfs: Tool::Btrfs]
);

/// A doubtful member would wait for the third, which stays down.
#[tokio::test]
#[ignore = "needs btrfs-progs: cargo xtask copy-tools"]
async fn a_volume_that_returns_as_another_device_is_no_copy() {
    let mut processes = Process::three(Kind::Etcd);
    let data = processes[0].server().data_directory();
    let Some(_volume) = put_on_btrfs(&data).await else {
        return skipped("a volume needs root and btrfs-progs");
    };
    Process::found(&mut processes).await;
    processes.iter_mut().for_each(Process::kill);
    shell("umount $1.volume", &data).await;
    // This one takes the loop device that has become free.
    let _other = put_on_btrfs(&data.with_file_name("other")).await;
    shell("mount -o loop $1.image $1.volume", &data).await;
    processes[..2].iter_mut().for_each(Process::start);
    assert!(processes[0].has("early").await);
}
