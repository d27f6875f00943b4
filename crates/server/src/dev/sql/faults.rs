//! Applies the actions of the playground to database nodes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::ports::address;
use super::{Database, Model, Node};
use crate::dev::faults::{Action, ActionError, DELAY_MS_MAX, divide};
use crate::dev::model::Wanted;

/// How long an action waits for the nodes to follow it.
const FOLLOW_PATIENCE: Duration = Duration::from_secs(15);

impl Database {
    /// Returns what it did. An invalid action changes nothing.
    pub(in crate::dev) async fn act(
        self: &Arc<Self>,
        action: &Action,
    ) -> Result<String, ActionError> {
        let mut done = Ok(String::new());
        if matches!(action, Action::Add {}) {
            let position = self.add("")?;
            let Node { name, ports, .. } = self.read(|model| model.nodes[position].clone());
            done = Ok(format!("added {name} at {}", address(ports.sql)));
        } else {
            self.change(|model| done = model.apply(action));
        }
        let done = done?;
        self.change(|model| model.note(done.clone()));
        let starts = matches!(action, Action::Add {} | Action::Start { .. } | Action::Heal {});
        let is_late =
            |node: &Node| !node.is_settled() && (starts || node.wanted == Wanted::Stopped);
        let _ =
            timeout(FOLLOW_PATIENCE, self.until(|model| !model.nodes.iter().any(is_late))).await;
        Ok(self.read(|model| match model.nodes.iter().find(|node| is_late(node)) {
            Some(Node { name, .. }) => {
                format!("{done}; {name} is not ready yet: see {}", self.log(name).display())
            }
            None => done,
        }))
    }
}

impl Model {
    fn apply(&mut self, action: &Action) -> Result<String, ActionError> {
        let mut want = |name: &str, wanted, done: &str| {
            let node = self.find(name)?;
            if wanted == Wanted::Paused && node.wanted == Wanted::Stopped {
                return Err(ActionError::NotRunning(name.to_owned()));
            }
            node.wanted = wanted;
            Ok(format!("{done} {name}"))
        };
        match action {
            Action::Stop { member } => want(member, Wanted::Stopped, "stopped"),
            Action::Start { member } => want(member, Wanted::Running, "started"),
            Action::Pause { member } => want(member, Wanted::Paused, "paused"),
            Action::Partition { members } => {
                members.iter().try_for_each(|name| self.find(name).map(drop))?;
                let done = divide(self.names(), members)?;
                for node in &mut self.nodes {
                    node.side = usize::from(members.contains(&node.name));
                }
                Ok(done)
            }
            Action::Slow { delay_ms, .. } if *delay_ms > DELAY_MS_MAX => {
                Err(ActionError::DelayTooLong)
            }
            Action::Slow { member, delay_ms } => {
                self.find(member)?.delay_ms = *delay_ms;
                Ok(format!("messages from and to {member} are delayed by {delay_ms} ms"))
            }
            Action::Reconnect {} => {
                self.nodes.iter_mut().for_each(|node| node.side = 0);
                Ok("ended the partition".to_owned())
            }
            Action::Heal {} => {
                for node in &mut self.nodes {
                    (node.wanted, node.side, node.delay_ms) = (Wanted::Running, 0, 0);
                }
                Ok("healed all faults".to_owned())
            }
            Action::Add {} | Action::Propose { .. } => unreachable!("they are no faults"),
        }
    }

    fn names(&self) -> Vec<String> {
        self.nodes.iter().filter(|node| !node.has_left).map(|node| node.name.clone()).collect()
    }

    fn find(&mut self, name: &str) -> Result<&mut Node, ActionError> {
        let known = self.names().join(", ");
        let found = self.nodes.iter_mut().find(|node| node.name == name && !node.has_left);
        found.ok_or_else(|| ActionError::UnknownNode { name: name.to_owned(), known })
    }
}
