//! The settings by which values are read from text and printed.

use std::ops::{BitAnd, BitOr, Sub};

use quorate_sql_types::{FormatSettings, MonetaryLocale, StringSyntax};

/// Other names for the zone in which an index computes its keys.
const UTC_NAMES: [&str; 4] = ["UTC", "Etc/UTC", "GMT", "Etc/GMT"];

/// A set of those settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FormatSet(u8);

impl FormatSet {
    pub const NONE: Self = Self(0);
    pub const TIME_ZONE: Self = Self(1);
    pub const DATE_STYLE: Self = Self(2);
    pub const INTERVAL_STYLE: Self = Self(4);
    /// `bytea_output`
    pub const BYTEA_OUTPUT: Self = Self(8);
    /// `extra_float_digits`
    pub const FLOAT_DIGITS: Self = Self(16);
    /// `standard_conforming_strings`
    pub const STRING_SYNTAX: Self = Self(32);
    /// `lc_monetary`
    pub const MONETARY_LOCALE: Self = Self(64);

    const NAMES: [(&str, Self); 7] = [
        ("timezone", Self::TIME_ZONE),
        ("datestyle", Self::DATE_STYLE),
        ("intervalstyle", Self::INTERVAL_STYLE),
        ("bytea_output", Self::BYTEA_OUTPUT),
        ("extra_float_digits", Self::FLOAT_DIGITS),
        (StringSyntax::SETTING, Self::STRING_SYNTAX),
        (MonetaryLocale::SETTING, Self::MONETARY_LOCALE),
    ];

    /// The setting with this name, if it is one of them.
    pub fn named(name: &str) -> Self {
        let found = Self::NAMES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map_or(Self::NONE, |(_, setting)| setting)
    }

    /// The names of the settings in this set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let own = Self::NAMES.into_iter().filter(move |(_, setting)| self & *setting != Self::NONE);
        own.map(|(name, _)| name)
    }

    /// The settings of this set that differ from their defaults.
    #[inline]
    #[must_use]
    pub fn changed_in(self, settings: &FormatSettings) -> Self {
        if self == Self::NONE { self } else { self & Self::all_changed_in(settings) }
    }

    fn all_changed_in(settings: &FormatSettings) -> Self {
        let default = FormatSettings::default();
        let changes = [
            (Self::TIME_ZONE, !UTC_NAMES.contains(&settings.time_zone.name())),
            (Self::DATE_STYLE, settings.date_style != default.date_style),
            (Self::INTERVAL_STYLE, settings.interval_style != default.interval_style),
            (Self::BYTEA_OUTPUT, settings.bytea_output != default.bytea_output),
            (Self::STRING_SYNTAX, settings.string_syntax != default.string_syntax),
            (Self::MONETARY_LOCALE, settings.monetary_locale != default.monetary_locale),
            // All positive values print alike.
            (Self::FLOAT_DIGITS, settings.extra_float_digits <= 0),
        ];
        let changed = changes.into_iter().filter(|(_, is_changed)| *is_changed);
        changed.fold(Self::NONE, |all, (setting, _)| all | setting)
    }
}

impl BitOr for FormatSet {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for FormatSet {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for FormatSet {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}
