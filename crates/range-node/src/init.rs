//! `quorate sql init`: repeats its request to one node until that shows a cluster.

use std::io::{self, Write as _};
use std::time::Duration;

use quorate_net::tls::TlsClient;
use quorate_range_placement::Roster;
use tokio::time::{Instant, sleep};

use crate::error::NodeError;
use crate::flags::InitFlags;
use crate::founding::{Obstacle, Standing, decider};
use crate::hello::{self, Request};

const REQUEST_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn run(flags: &InitFlags) -> Result<(), NodeError> {
    let address = &flags.peer_address;
    let tls = flags.security.peer_tls([address])?.as_ref().map(TlsClient::open).transpose()?;
    let deadline = Instant::now() + flags.wait;
    let mut outcome = "was already founded";
    loop {
        let answer = hello::call(address, tls.as_ref(), &Request::Init).await;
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
            Err(error) if error.is_absence() && !is_late => {}
            Err(error) => return Err(NodeError::Unreachable { address: address.clone(), error }),
        }
        sleep(REQUEST_INTERVAL).await;
    }
}

fn print(roster: &Roster, outcome: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "cluster {:016x} {outcome}", roster.cluster)?;
    roster.nodes.iter().try_for_each(|node| writeln!(out, "node {}  {}", node.number, node.address))
}
