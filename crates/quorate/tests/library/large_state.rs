//! A large state reaches a new member.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate::blocking::Member;
use quorate::{Bytes, Config, Role, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};

use crate::{eventually, free_addresses, snapshots, until};

const MIB: usize = 1 << 20;

#[derive(Default)]
struct Pages {
    pages: Arc<Vec<Bytes>>,
    touches: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    /// Creates this many pages of 1 MiB.
    Fill(usize),
    Touch(Bytes),
}

impl StateMachine for Pages {
    type Command = Command;
    type Response = ();

    fn apply(&mut self, command: Command) {
        let page = |number: usize| Bytes::from(vec![number as u8 | 1; MIB]);
        match command {
            Command::Fill(count) => self.pages = Arc::new((0..count).map(page).collect()),
            Command::Touch(_) => self.touches += 1,
        }
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot::of((Arc::clone(&self.pages), self.touches))
    }

    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()> {
        (self.pages, self.touches) = Snapshot::read(input)?;
        Ok(())
    }
}

fn peak_mib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() / 1024
}

#[test]
#[ignore = "takes 2 GiB and a minute: cargo xtask large-state"]
fn a_gigabyte_reaches_a_new_member_while_commands_continue() {
    const STATE_MIB: usize = 1024;
    /// For both members together.
    const BEYOND_MIB_MAX: usize = 256;
    let (root, [first, second]) = (tempfile::tempdir().unwrap(), free_addresses());
    let start = |name: &str, address: &String| {
        let config = Config::new(root.path().join(name), address, [&first]);
        Member::start(config.snapshot_after_bytes(4096), Pages::default).unwrap()
    };
    let founder = start("1", &first);
    founder.propose(&Command::Fill(STATE_MIB)).unwrap();
    // These make the member save the state, and then truncate its log.
    let padding = Command::Touch(vec![0; 4096].into());
    (0..3).for_each(|_| founder.propose(&padding).unwrap());
    let is_saved = |name: &String| name.ends_with(".snapshot");
    until("the snapshot", || snapshots(&root.path().join("1")).iter().any(is_saved));
    founder.add_voter(&second).unwrap();
    let (joiner, began) = (start("2", &second), Instant::now());
    let (mut touches, mut slowest) = (0, Duration::ZERO);
    while founder.group().role_of(&second) != Some(Role::Voter) {
        let proposed = Instant::now();
        founder.propose(&Command::Touch(Bytes::new())).unwrap();
        (touches, slowest) = (touches + 1, slowest.max(proposed.elapsed()));
        assert!(began.elapsed() < Duration::from_secs(600));
    }
    let summary = |state: &Pages| {
        let is_right = |(number, page): (usize, &Bytes)| page[MIB - 1] == number as u8 | 1;
        (state.pages.iter().enumerate().filter(|it| is_right(*it)).count(), state.touches)
    };
    assert_eq!(eventually(|| joiner.read(summary)), (STATE_MIB, touches + 3));
    assert!(snapshots(&root.path().join("2")).iter().any(|name| name.ends_with(".received")));
    let beyond = peak_mib() - 2 * STATE_MIB;
    println!(
        "{:?}, {touches} commands, the slowest {slowest:?}, {beyond} MiB beyond",
        began.elapsed()
    );
    assert!(beyond <= BEYOND_MIB_MAX);
}
