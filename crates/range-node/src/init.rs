//! `quorate sql init`: repeats its request to one node until that shows a cluster.

use std::io::{self, Write as _};
use std::time::Duration;

use quorate_range_cluster::founding::decider;
use quorate_range_placement::Roster;
use tokio::time::{Instant, sleep};

use crate::error::NodeError;
use crate::flags::InitFlags;
use crate::founding::{Obstacle, Standing};
use crate::hello::Request;

const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn run(flags: &InitFlags) -> Result<(), NodeError> {
    let mut addresses = flags.cluster.addresses();
    let dialer = flags.cluster.security.dialer(&addresses)?;
    let deadline = Instant::now() + flags.wait;
    let mut outcome = "was already founded";
    loop {
        let address = &addresses[0];
        let answer = dialer.call(address, &Request::Init).await;
        let is_late = Instant::now() >= deadline;
        match answer.map(|(profile, _)| profile.standing) {
            Ok(Standing::Founded(roster)) => {
                let _ = print(&roster, outcome);
                return Ok(());
            }
            Ok(Standing::Waiting { founders, mut obstacles, .. }) if is_late => {
                if obstacles.is_empty() {
                    obstacles.extend(decider(&founders).cloned().map(Obstacle::Undecided));
                }
                return Err(NodeError::NotFounded(obstacles));
            }
            Ok(Standing::Waiting { .. }) => outcome = "is founded",
            Err(error) if error.is_absence() && !is_late => addresses.rotate_left(1),
            Err(error) => return Err(NodeError::Unreachable { address: address.clone(), error }),
        }
        sleep(REQUEST_INTERVAL).await;
    }
}

fn print(roster: &Roster, outcome: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "cluster {:016x} {outcome}", roster.cluster)?;
    roster.members().try_for_each(|node| writeln!(out, "node {}  {}", node.number, node.address))
}
