//! The stored and sent form of a roster. It lies in the middle of other formats, so it cannot get
//! a field for the level. The level takes a byte that was always 0: after 2 recoveries at level 3,
//! `recovered` is `0x0200_0002`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Descriptor, FormatLevel, NodeNumber, NodeRecord, RosterVersion, Settings};

const LEVEL_SHIFT: u32 = u32::BITS - u8::BITS;
const RECOVERED_MAX: u32 = (1 << LEVEL_SHIFT) - 1;

#[derive(Serialize, Deserialize)]
pub(super) struct Roster {
    cluster: u64,
    version: RosterVersion,
    /// Its highest byte holds the level.
    recovered: u32,
    nodes: Vec<NodeRecord>,
    last_node: NodeNumber,
    settings: Settings,
    system: Arc<Descriptor>,
}

impl From<super::Roster> for Roster {
    fn from(roster: super::Roster) -> Self {
        let super::Roster {
            cluster,
            version,
            recovered,
            level,
            nodes,
            last_node,
            settings,
            system,
        } = roster;
        let recovered =
            u32::from(level.to_spare_byte()) << LEVEL_SHIFT | recovered.min(RECOVERED_MAX);
        Self { cluster, version, recovered, nodes, last_node, settings, system }
    }
}

impl From<Roster> for super::Roster {
    fn from(stored: Roster) -> Self {
        let Roster { cluster, version, recovered, nodes, last_node, settings, system } = stored;
        let level = FormatLevel::from_spare_byte((recovered >> LEVEL_SHIFT) as u8);
        let recovered = recovered & RECOVERED_MAX;
        Self { cluster, version, recovered, level, nodes, last_node, settings, system }
    }
}
