//! Encodes the database's own data in the store: a row with the attributes of the members, and the
//! configuration at the store's position in the log. Each begins with a byte for its version.
//!
//! For users, roles and alarms, see [`shared_row`](super::shared_row).
//!
//! ```text
//!   members row         version | JSON: {"digest": number, "members": [attributes ...], "format_level": number,
//!                                        "required_level": number}
//!   configuration       1 | as in `configuration.rs`
//! ```

use std::collections::BTreeMap;

use quorate_raft::{Configuration, EntryId, NodeId, SnapshotMeta};
use quorate_registry::{DecodeError, Registry};
use quorate_replica::protobuf::{decode_configuration, encode_configuration};
use quorate_store::{Item, Position};
use serde::{Deserialize, Serialize};

use super::command::{FORMAT_LEVEL, MemberAttributes, Publication, is_zero};
use super::error::MachineError;

/// The number of the row with the attributes of the members.
pub(super) const MEMBERS_ROW: u64 = 1;
const MEMBERS_VERSION: u8 = 1;
/// The version of the same row in a store that has users, alarms or a registry. Programs that would
/// ignore them refuse it.
const GUARDED_VERSION: u8 = 2;
const CONFIGURATION_VERSION: u8 = 1;

/// The data that members have published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    pub(super) attributes: BTreeMap<NodeId, MemberAttributes>,
    /// The format levels that the members' programs support, except 0.
    pub(super) levels: BTreeMap<NodeId, u8>,
    /// The format level of the cluster. It never falls.
    pub(super) format_level: u8,
    /// The log has a command at which programs below this level stop. At most `format_level`.
    pub(super) required_level: u8,
    /// Covers all published commands in order.
    pub(super) digest: u32,
}

/// The row's content.
#[derive(Debug, Serialize, Deserialize)]
struct MembersRow {
    digest: u32,
    members: Vec<Publication>,
    #[serde(default, skip_serializing_if = "is_zero")]
    format_level: u8,
    #[serde(default, skip_serializing_if = "is_zero")]
    required_level: u8,
}

impl Members {
    /// Replaces the data of a member with `publication`, which was decoded from `command`.
    pub(super) fn publish(&mut self, publication: Publication, command: &[u8]) {
        self.digest = crc32c::crc32c_append(self.digest, command);
        if publication.asks_for_levels {
            // Programs of level 0 publish no level, drop those of others, and may publish nothing
            // after a downgrade. So only levels published from now on are valid.
            self.levels.clear();
        }
        self.insert(publication);
    }

    fn insert(&mut self, publication: Publication) {
        let id = NodeId(publication.attributes.member_id);
        self.attributes.insert(id, publication.attributes);
        match publication.format_level {
            0 => self.levels.remove(&id),
            level => self.levels.insert(id, level),
        };
    }

    /// Raises the format level to the latest that all members of the configuration support. Returns
    /// whether it rose.
    ///
    /// A member that has never published has no program yet, and must start with a build that has
    /// the level. So a new cluster has the level of its founders as soon as they are a quorum.
    pub(super) fn raise_format_level(&mut self, configuration: &Configuration) -> bool {
        let has_published = |id: &&NodeId| self.attributes.contains_key(id);
        let Configuration { voters, members, .. } = configuration;
        if voters.iter().filter(has_published).count() <= voters.len() / 2 {
            return false;
        }
        let level = |id| self.levels.get(id).copied().unwrap_or(0);
        let common = members.keys().filter(has_published).map(level).min().unwrap_or(0);
        let before = self.format_level;
        self.format_level = before.max(common);
        self.format_level > before
    }

    /// Records that programs below `level` have stopped. Returns whether that is new.
    pub(super) fn require_level(&mut self, level: u8) -> bool {
        let before = self.required_level;
        self.required_level = before.max(level);
        self.format_level = self.format_level.max(level);
        self.required_level > before
    }

    /// Removes the attributes of removed members. Returns whether there were any.
    pub(super) fn keep(&mut self, configuration: &Configuration) -> bool {
        let before = self.attributes.len();
        self.attributes.retain(|id, _| configuration.members.contains_key(id));
        self.levels.retain(|id, _| configuration.members.contains_key(id));
        self.attributes.len() < before
    }

    /// Finds and decodes the row. Without a row, no member has published anything.
    ///
    /// # Errors
    /// A later build wrote the row, or it is malformed.
    pub(super) fn read(rows: &[(u64, Vec<u8>)]) -> Result<Self, MachineError> {
        let Some((_, row)) = rows.iter().find(|(number, _)| *number == MEMBERS_ROW) else {
            return Ok(Self::default());
        };
        let content = versioned("member list", row, GUARDED_VERSION)?;
        let row: MembersRow = serde_json::from_slice(content)
            .map_err(|_| MachineError::Malformed { what: "member list" })?;
        let (found, known) = (row.format_level, FORMAT_LEVEL);
        if found > known {
            return Err(MachineError::Newer { what: "cluster's data format", found, known });
        }
        Ok(Self::from_row(row))
    }

    fn from_row(row: MembersRow) -> Self {
        let MembersRow { digest, members, format_level, required_level } = row;
        let mut decoded = Self { digest, format_level, required_level, ..Self::default() };
        members.into_iter().for_each(|member| decoded.insert(member));
        decoded
    }

    fn to_row(&self) -> MembersRow {
        let publication = |(id, attributes): (&NodeId, &MemberAttributes)| Publication {
            attributes: attributes.clone(),
            format_level: self.levels.get(id).copied().unwrap_or(0),
            asks_for_levels: false,
        };
        let members = self.attributes.iter().map(publication).collect();
        let Self { digest, format_level, required_level, .. } = *self;
        MembersRow { digest, members, format_level, required_level }
    }

    /// Encodes the row. `is_guarded` if the store also has users, alarms or a registry.
    pub(super) fn encode(&self, is_guarded: bool) -> Vec<u8> {
        let mut bytes = vec![if is_guarded { GUARDED_VERSION } else { MEMBERS_VERSION }];
        serde_json::to_writer(&mut bytes, &self.to_row())
            .expect("strings and numbers always have a JSON form, and a Vec takes it");
        bytes
    }
}

/// Decodes the items of a store.
///
/// # Errors
/// A later build wrote them, or one is malformed.
pub(super) fn registry(items: impl IntoIterator<Item = Item>) -> Result<Registry, MachineError> {
    let what = "registry";
    Registry::load(items).map_err(|error| match error {
        DecodeError::Newer { found, known } => MachineError::Newer { what, found, known },
        DecodeError::Malformed => MachineError::Malformed { what },
    })
}

/// Encodes a position in the log for the store.
pub(super) fn position(at: &SnapshotMeta) -> Position {
    let mut configuration = vec![CONFIGURATION_VERSION];
    configuration.extend(encode_configuration(&at.configuration));
    Position { index: at.last.index.0, term: at.last.term.0, configuration }
}

/// Decodes the store's position in the log.
///
/// # Errors
/// A later build wrote the configuration, or it is malformed.
pub(super) fn snapshot_meta(position: &Position) -> Result<SnapshotMeta, MachineError> {
    const WHAT: &str = "cluster configuration";
    let last = EntryId::new(position.term, position.index);
    // A store that was never flushed has no configuration, and is never sent as a snapshot.
    if position.index == 0 {
        return Ok(SnapshotMeta { last, configuration: Configuration::default() });
    }
    let content = versioned(WHAT, &position.configuration, CONFIGURATION_VERSION)?;
    let configuration =
        decode_configuration(content).ok_or(MachineError::Malformed { what: WHAT })?;
    Ok(SnapshotMeta { last, configuration })
}

/// Checks the version at the beginning of a row, and returns the rest. All versions up to the known
/// one have the same content.
pub(super) fn versioned<'a>(
    what: &'static str,
    row: &'a [u8],
    known: u8,
) -> Result<&'a [u8], MachineError> {
    match row.split_first() {
        Some((&found, _)) if found > known => Err(MachineError::Newer { what, found, known }),
        Some((&found, content)) if found > 0 => Ok(content),
        _ => Err(MachineError::Malformed { what }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_raft::Member;

    #[test]
    fn rows_come_back_and_have_these_bytes() {
        let mut members = Members::default();
        let client_urls = vec!["http://a:2379".to_owned()];
        let attributes = MemberAttributes { member_id: 7, name: "a".to_owned(), client_urls };
        members.publish(Publication { attributes, ..Publication::default() }, b"command");
        let row = members.encode(false);
        assert_eq!(members.encode(true), [&[2], &row[1..]].concat());
        let golden = b"\x01{\"digest\":1702485713,\"members\":[{\"member_id\":7,\"name\":\"a\",\
            \"client_urls\":[\"http://a:2379\"]}]}";
        assert_eq!(row.escape_ascii().to_string(), golden.escape_ascii().to_string());
        let rows = [(9, vec![9]), (MEMBERS_ROW, row)];
        assert_eq!(Members::read(&rows).expect("a good row"), members);
        assert_eq!(Members::read(&rows[..1]).expect("none is empty"), Members::default());
        for bad in [vec![], vec![0], vec![1, b'{']] {
            let read = Members::read(&[(MEMBERS_ROW, bad)]);
            assert!(matches!(read, Err(MachineError::Malformed { .. })), "{read:?}");
        }
        let newer = Members::read(&[(MEMBERS_ROW, vec![3])]);
        assert!(matches!(newer, Err(MachineError::Newer { found: 3, known: 2, .. })));
        let newer = Members { format_level: FORMAT_LEVEL + 1, ..Members::default() }.encode(false);
        let newer = Members::read(&[(MEMBERS_ROW, newer)]);
        assert!(matches!(newer, Err(MachineError::Newer { .. })), "{newer:?}");
    }

    #[test]
    fn a_required_level_has_these_bytes() {
        let mut members = Members::default();
        assert!(members.require_level(7));
        let golden = b"\x01{\"digest\":0,\"members\":[],\"format_level\":7,\"required_level\":7}";
        assert_eq!(members.encode(false), golden.to_vec());
        assert_eq!(Members::read(&[(MEMBERS_ROW, golden.to_vec())]).expect("a good row"), members);
    }

    /// Member 1, 2 or 3 publishes its level; `asks` where it has just been started.
    fn publish(members: &mut Members, member_id: u64, format_level: u8, asks: bool) {
        let attributes = MemberAttributes { member_id, ..MemberAttributes::default() };
        let publication = Publication { attributes, format_level, asks_for_levels: asks };
        members.publish(publication, b"");
        members.raise_format_level(&Configuration::of_voters((1..=3).map(NodeId)));
    }

    #[test]
    fn the_format_level_rises_once_all_members_know_it() {
        let mut members = started();
        for upgraded in 1..=3 {
            publish(&mut members, upgraded, 1, true);
            (1..upgraded).for_each(|member| publish(&mut members, member, 1, false));
            assert_eq!(members.format_level, u8::from(upgraded == 3));
        }
        // A member that joins, or asks again, takes nothing back.
        let joined = Configuration::of_voters((1..=4).map(NodeId));
        assert!(!members.raise_format_level(&joined));
        publish(&mut members, 1, 1, true);
        assert_eq!(members.format_level, 1);
        assert_eq!(Members::from_row(members.to_row()), members);
    }

    #[test]
    fn a_new_cluster_has_the_level_of_a_quorum_of_founders() {
        for (second, level) in [(3, 3), (0, 0)] {
            let mut members = Members::default();
            publish(&mut members, 1, 3, false);
            assert_eq!(members.format_level, 0);
            publish(&mut members, 2, second, false);
            assert_eq!(members.format_level, level);
        }
    }

    /// Three members that have started with a program of level 0.
    fn started() -> Members {
        let mut members = Members::default();
        (1..=3).for_each(|member| publish(&mut members, member, 0, false));
        members
    }

    /// A program of level 0 publishes nothing when it finds its name and URLs published.
    #[test]
    fn a_member_that_went_back_in_silence_counts_as_one_of_level_0() {
        let mut members = started();
        publish(&mut members, 1, 1, true);
        publish(&mut members, 2, 1, true);
        publish(&mut members, 1, 1, false);
        // Member 2 goes back, and member 3 is upgraded.
        publish(&mut members, 3, 1, true);
        publish(&mut members, 1, 1, false);
        assert_eq!(members.format_level, 0);
    }

    /// A program of level 0 writes the row without any level.
    #[test]
    fn a_member_learns_again_what_its_earlier_program_left_out() {
        let mut members = started();
        publish(&mut members, 1, 1, true);
        publish(&mut members, 2, 1, true);
        let mut upgraded = members.clone();
        upgraded.levels.clear();
        for members in [&mut members, &mut upgraded] {
            publish(members, 3, 1, true);
            (1..=2).for_each(|member| publish(members, member, 1, false));
        }
        assert_eq!(upgraded.format_level, 1);
        assert_eq!(upgraded, members);
    }

    #[test]
    fn positions_come_back_and_have_these_bytes() {
        let mut configuration = Configuration::of_voters([NodeId(1), NodeId(2)]);
        let context = b"m1".to_vec().into();
        configuration.members.insert(NodeId(1), Member { incarnation: 3, context });
        let meta = SnapshotMeta { last: EntryId::new(4, 5), configuration };
        let kept = position(&meta);
        let golden = [
            1, 10, 2, 1, 2, 34, 15, 8, 1, 17, 3, 0, 0, 0, 0, 0, 0, 0, 26, 2, b'm', b'1', 34, 2, 8,
            2,
        ];
        assert_eq!((kept.index, kept.term, &kept.configuration[..]), (5, 4, &golden[..]));
        assert_eq!(snapshot_meta(&kept).expect("as it was"), meta);
        let with = |configuration| Position { configuration, ..position(&meta) };
        let newer = with(vec![2]);
        assert!(matches!(snapshot_meta(&newer), Err(MachineError::Newer { .. })));
        let bad = with(vec![1, 0xFF]);
        assert!(matches!(snapshot_meta(&bad), Err(MachineError::Malformed { .. })));
        assert_eq!(snapshot_meta(&Position::default()).expect("none"), SnapshotMeta::default());
    }
}
