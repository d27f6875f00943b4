//! Makes a cluster of its own from copies of a cluster's directories.
//!
//! The copies are from different moments, and cannot ask each other. So the first member of the new
//! list keeps its data, as the only voter, and the others join it without theirs. Each gets a new
//! incarnation, so the new cluster shares no history and no series of backups with its original.

use quorate_net::description::Description;
use quorate_net::identity::{Incarnation, member_id};
use quorate_net::transport::StoredHistory;
use quorate_raft::{Configuration, Member, NodeId, Payload, SnapshotMeta};
use quorate_raft_founding::history::History;
use quorate_wal::{Identity, LogStart, WalConfig};

use super::fresh_log;
use super::history_file::HistoryFile;
use super::opening::read_log;
use super::paths::DataPaths;
use super::recovery::Survivor;
use super::split::SplitError;
use crate::old_data::OldData;

/// A stopped copy, and its new cluster.
pub struct Separation<'a> {
    /// The copy.
    pub paths: &'a DataPaths,
    /// The member whose data the new cluster gets.
    pub first: &'a Description,
    /// The other members.
    pub others: &'a [Description],
}

impl Separation<'_> {
    /// Prepares the copy of the first member. All entries in its log count as committed. `state_of` is as
    /// for [`Survivor::open`].
    pub fn keep_data(
        &self,
        config: WalConfig,
        state_of: impl FnOnce(&LogStart) -> Option<SnapshotMeta>,
    ) -> Result<(), SplitError> {
        let copy = Survivor::open(self.paths, config, state_of)?.filter(|copy| !copy.is_empty());
        let Survivor { log, recovered, .. } = copy.ok_or_else(|| self.no_data())?.make_real()?;
        let identity = Identity { incarnation: Incarnation::fresh().0, ..log.identity() };
        let mut forced = recovered.force_sole_voter(NodeId(identity.member));
        for entry in &mut forced.entries {
            if let Payload::Configuration { configuration, .. } = &mut entry.payload {
                *configuration = self.with_new_members(configuration, identity).into();
            }
        }
        Ok(fresh_log::replace(&self.paths.log_parent, &log, &recovered, identity, forced)?)
    }

    /// Prepares the copy of any other member.
    pub fn join_first(&self) -> Result<(), SplitError> {
        let file = HistoryFile::read(self.paths)?;
        let joining = |owner| StoredHistory {
            owner,
            history: History { is_kept: true, ..History::default() },
            superseded_by: self.first.peer_urls.clone(),
        };
        let Some(owner) = self.paths.owner()? else {
            // An operator corrects the list of an earlier run.
            let earlier = file.stored.as_ref().ok_or_else(|| self.no_data())?;
            return Ok(file.replace(&joining(earlier.owner))?);
        };
        let _locked = read_log(self.paths, WalConfig::default())?;
        file.replace(&joining(Incarnation(owner.incarnation)))?;
        Ok(self.paths.clear(OldData::Keep)?)
    }

    fn with_new_members(&self, alone: &Configuration, own: Identity) -> Configuration {
        let mut all = alone.clone();
        let first = Member { incarnation: own.incarnation, context: self.first.encode() };
        all.members.insert(NodeId(own.member), first);
        for Description { peer_urls, .. } in self.others {
            let urls = Vec::from_iter(peer_urls.iter().map(ToString::to_string));
            let id = member_id(&urls, &own.incarnation.to_string(), None);
            // Like every added member, it has no name before its first start.
            let added = Description {
                name: String::new(),
                peer_urls: peer_urls.clone(),
                becomes_voter: true,
            };
            all.learners.insert(id);
            all.members.insert(id, Member { incarnation: 0, context: added.encode() });
        }
        all
    }

    fn no_data(&self) -> SplitError {
        SplitError::NoData(self.paths.log_parent.clone())
    }
}
