//! Format levels. A node accepts every format that it knows, and writes and sends by the level of
//! its cluster.
//!
//! Three nodes at level 3 get a program that knows level 4, one after the other. They keep writing
//! level 3, so each can go back. Once all *offer* level 4, each stores that its data *requires* it.
//! Only then does the roster's level rise. So no node meets a format that it cannot read.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{NodeNumber, Roster};

/// In the text of a [`Release`], this separates the version from the levels.
const LEVELS_MARK: &str = " (knows format level ";

/// The stored and sent formats of one release, together with all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FormatLevel(u8);

impl FormatLevel {
    /// The formats of release 0.3.0, which knows nothing of levels.
    pub const ONE: Self = Self(1);
    /// Adds tagged descriptors, compressed blocks, and the deletion of spans.
    pub const TWO: Self = Self(2);
    /// Adds definitions that name newer functions and extensions.
    pub const THREE: Self = Self(3);
    /// Adds the numbers of rows' writers, the cluster's rules of time zones, and damaged last writes in debts.
    pub const FOUR: Self = Self(4);
    /// The highest that this program knows.
    pub const LATEST: Self = Self::FOUR;

    /// The level with this number, which may belong to a later program.
    pub const fn numbered(number: u8) -> Self {
        Self(number)
    }

    /// The level with this number, if this program knows it.
    pub fn known(number: u8) -> Option<Self> {
        (Self::ONE.0..=Self::LATEST.0).contains(&number).then_some(Self(number))
    }

    /// Counts from 1.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// The level for a byte of a frozen format that is always 0 at level 1.
    pub fn to_spare_byte(self) -> u8 {
        self.0.wrapping_sub(1)
    }

    /// The reverse of that.
    pub fn from_spare_byte(byte: u8) -> Self {
        Self(byte.wrapping_add(1))
    }
}

impl Default for FormatLevel {
    fn default() -> Self {
        Self::ONE
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's program, and how far its upgrade has come. It is sent as text, in the place where a
/// program of level 1 sends and expects a bare version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Release {
    pub version: String,
    /// The highest level that the program knows.
    pub known: FormatLevel,
    /// The cluster may rise to this level. It is below `known` while the operator holds it.
    pub offered: FormatLevel,
    /// The node has stored that no program below this level may open its data.
    pub required: FormatLevel,
}

impl Release {
    /// This program, on data that every release can open.
    pub fn current() -> Self {
        Self {
            version: quorate_version::VERSION.to_owned(),
            known: FormatLevel::LATEST,
            offered: FormatLevel::LATEST,
            required: FormatLevel::ONE,
        }
    }

    /// Whether the operator keeps a cluster from rising above `level` through this node.
    pub fn holds(&self, level: FormatLevel) -> bool {
        self.offered <= level && level < self.known
    }

    fn parse(text: &str) -> Option<Self> {
        let (version, levels) = text.split_once(LEVELS_MARK)?;
        let numbers = levels.split([' ', ',', ')']).filter_map(|word| word.parse().ok());
        let mut levels = numbers.map(FormatLevel);
        Some(Self {
            version: version.to_owned(),
            known: levels.next()?,
            offered: levels.next()?,
            required: levels.next()?,
        })
    }
}

impl From<String> for Release {
    fn from(text: String) -> Self {
        Self::parse(&text).unwrap_or(Self { version: text, ..Self::default() })
    }
}

impl From<Release> for String {
    fn from(Release { version, known, offered, required }: Release) -> Self {
        match known {
            FormatLevel::ONE => version,
            _ => format!("{version}{LEVELS_MARK}{known}, offers {offered}, requires {required})"),
        }
    }
}

/// A cluster is below a format level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster has format level {current}, not {needed}: {}", self.remedy())]
pub struct LevelTooLow {
    pub current: FormatLevel,
    /// The level that it lacks.
    pub needed: FormatLevel,
    /// What the operator must do, for each node that is in the way.
    steps: Vec<String>,
}

impl LevelTooLow {
    /// Finds the nodes that are in the way. `release_of` returns `None` for a silent node.
    pub fn new<'a>(
        roster: &Roster,
        needed: FormatLevel,
        release_of: impl Fn(NodeNumber) -> Option<&'a Release>,
    ) -> Self {
        let steps = roster.members().filter_map(|node| {
            let name = format!("node {} ({})", node.number, node.address);
            Some(match release_of(node.number) {
                None => format!("start or decommission {name}"),
                // This program would cut it off from the other old nodes, which may still serve.
                Some(release) if release.known < needed.min(FormatLevel::THREE) => {
                    format!("upgrade {name} to 0.5.0")
                }
                Some(release) if release.known < needed => format!("upgrade {name}"),
                Some(release) if release.offered < needed => {
                    format!("remove --hold-format-level from {name}")
                }
                Some(_) => return None,
            })
        });
        Self { current: roster.level, needed, steps: steps.collect() }
    }

    /// Whether the level stays until the operator acts on some node.
    pub fn needs_operator(&self) -> bool {
        !self.steps.is_empty()
    }

    /// What lets the level rise.
    pub fn remedy(&self) -> String {
        match self.steps.is_empty() {
            true => "wait a few seconds for the level to rise, or see the nodes' logs".to_owned(),
            false => self.steps.join("; "),
        }
    }
}
