//! The settings of a session that change text forms. `Display` writes what SHOW prints.

use std::fmt;

use crate::{Encoding, Oid, Result, SqlError, TimeZone, Timestamp, Type, UserTypes};

/// What text forms need of a session. [`FormatSettings`] is a context without a catalog.
pub trait FormatContext {
    fn settings(&self) -> &FormatSettings;

    /// The name of an object, as the OID alias `ty` prints it. `None` prints the number.
    fn object_name(&self, ty: Type, oid: Oid) -> Option<String>;

    /// Reads a name as the OID alias `ty`.
    ///
    /// # Errors
    /// If no such object exists.
    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid>;

    /// The definitions of users' types, if there is a catalog.
    fn user_types(&self) -> Option<&dyn UserTypes> {
        None
    }

    /// Passes a notice to the client, if there is one.
    fn report(&self, _notice: crate::Notice) {}
}

/// Has the catalog of another context, but not its settings.
pub struct OtherSettings<'a> {
    pub settings: FormatSettings,
    pub names: &'a dyn FormatContext,
}

impl FormatContext for OtherSettings<'_> {
    fn settings(&self) -> &FormatSettings {
        &self.settings
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        self.names.object_name(ty, oid)
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.names.object_oid(ty, name)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        self.names.user_types()
    }

    fn report(&self, notice: crate::Notice) {
        self.names.report(notice);
    }
}

/// The default is that of PostgreSQL in UTC.
#[derive(Clone, Debug)]
pub struct FormatSettings {
    pub time_zone: TimeZone,
    pub date_style: DateStyle,
    pub interval_style: IntervalStyle,
    /// From -15 to 3. Above 0, a float prints the fewest digits that identify it.
    pub extra_float_digits: i32,
    pub bytea_output: ByteaOutput,
    pub string_syntax: StringSyntax,
    pub monetary_locale: MonetaryLocale,
    /// `client_encoding`. Text forms are always UTF-8, but binary forms follow it.
    pub client_encoding: Encoding,
    /// The start of the transaction, in UTC.
    pub now: Timestamp,
    /// Whether they serve a function in an index, which belongs to no transaction.
    pub is_for_index: bool,
}

/// The values of `lc_monetary`. Both print `money` alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MonetaryLocale {
    C,
    /// `en_US`, the default of PostgreSQL's container image.
    UnitedStates,
}

impl MonetaryLocale {
    pub const SETTING: &str = "lc_monetary";

    /// Reads the value of SET. The encoding in a locale's name changes no amount.
    ///
    /// # Errors
    /// 0A000 for any other locale.
    pub fn parse(text: &str) -> Result<Self> {
        match text.split_once('.').map_or(text, |(language, _encoding)| language) {
            "C" | "POSIX" => Ok(Self::C),
            "en_US" => Ok(Self::UnitedStates),
            _ => Err(SqlError::unsupported(format_args!("{} = \"{text}\"", Self::SETTING))),
        }
    }

    /// What the pattern L of `to_char` prints.
    pub fn currency_symbol(self) -> char {
        match self {
            Self::C => ' ',
            Self::UnitedStates => '$',
        }
    }
}

/// What a backslash means in a string constant without a prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StringSyntax {
    /// It is an ordinary character.
    #[default]
    Standard,
    /// It starts an escape, as in `E'…'`.
    Escapes,
}

impl StringSyntax {
    pub const SETTING: &str = "standard_conforming_strings";

    /// The syntax that a value of [`Self::SETTING`] chooses.
    pub fn of_setting(value: &str) -> Self {
        if crate::text::parse_bool(value) == Some(false) { Self::Escapes } else { Self::Standard }
    }

    /// A constant without a prefix, which reads as `text` in this syntax.
    pub fn quote(self, text: &str) -> String {
        let quoted = format!("'{}'", text.replace('\'', "''"));
        if self == Self::Escapes { quoted.replace('\\', "\\\\") } else { quoted }
    }
}

impl FormatSettings {
    /// The result of `now()`, and the meaning of texts such as `today`.
    ///
    /// # Errors
    /// 0A000 in an index.
    pub fn transaction_time(&self) -> Result<Timestamp> {
        if self.is_for_index {
            return Err(SqlError::unsupported("using the current time in a function of an index"));
        }
        Ok(self.now)
    }
}

impl Default for FormatSettings {
    fn default() -> Self {
        Self {
            time_zone: TimeZone::UTC,
            date_style: DateStyle { format: DateFormat::Iso, order: DateOrder::Mdy },
            interval_style: IntervalStyle::Postgres,
            extra_float_digits: 1,
            bytea_output: ByteaOutput::Hex,
            string_syntax: StringSyntax::Standard,
            monetary_locale: MonetaryLocale::C,
            client_encoding: Encoding::Utf8,
            now: Timestamp(0),
            is_for_index: false,
        }
    }
}

impl FormatContext for FormatSettings {
    fn settings(&self) -> &FormatSettings {
        self
    }

    fn object_name(&self, _: Type, _: Oid) -> Option<String> {
        None
    }

    fn object_oid(&self, ty: Type, _: &str) -> Result<Oid> {
        Err(SqlError::unsupported(format_args!("a name of type {ty} in this place")))
    }
}

pub(crate) fn invalid_setting(name: &str, text: &str) -> SqlError {
    SqlError::invalid_parameter(format!("invalid value for parameter \"{name}\": \"{text}\""))
}

macro_rules! choice {
    ($(#[$doc:meta])* $name:ident of $setting:literal { $($variant:ident = $word:literal),* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = concat!("`", $word, "`")] $variant,)*
        }

        impl $name {
            /// Reads the value of SET.
            ///
            /// # Errors
            /// 22023 for an unknown word.
            pub fn parse(text: &str) -> Result<Self> {
                $(if text.eq_ignore_ascii_case($word) { return Ok(Self::$variant); })*
                let hint = format!("Choose one of {}.", [$($word),*].join(", "));
                Err(invalid_setting($setting, text).with_hint(hint))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $word,)* })
            }
        }
    };
}

choice! {
    /// How dates print.
    DateFormat of "DateStyle" { Iso = "ISO", Sql = "SQL", Postgres = "Postgres", German = "German" }
}
choice! {
    /// The order of year, month and day in an ambiguous date.
    DateOrder of "DateStyle" { Mdy = "MDY", Dmy = "DMY", Ymd = "YMD" }
}
choice! {
    /// How intervals print.
    IntervalStyle of "IntervalStyle" {
        Postgres = "postgres", PostgresVerbose = "postgres_verbose",
        SqlStandard = "sql_standard", Iso8601 = "iso_8601"
    }
}
choice! {
    /// How `bytea` prints.
    ByteaOutput of "bytea_output" { Escape = "escape", Hex = "hex" }
}

/// The two parts of the setting `DateStyle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DateStyle {
    /// For output.
    pub format: DateFormat,
    /// For input, and for the formats SQL and Postgres.
    pub order: DateOrder,
}

impl DateStyle {
    /// Reads the value of SET. A part that the text leaves out stays as in `current`.
    ///
    /// # Errors
    /// 22023 for unknown or conflicting words.
    pub fn parse(text: &str, mut current: Self) -> Result<Self> {
        let invalid = || invalid_setting("DateStyle", text);
        let (mut format, mut order) = (None, None);
        for word in crate::split_identifiers(&text.to_ascii_lowercase(), ',').ok_or_else(invalid)? {
            let word = match word.as_str() {
                "euro" | "european" => "dmy",
                "us" | "noneuro" | "noneuropean" => "mdy",
                "postgresql" => "postgres",
                "default" => {
                    current = FormatSettings::default().date_style;
                    continue;
                }
                word => word,
            };
            let agrees = match (DateFormat::parse(word), DateOrder::parse(word)) {
                (Ok(new), _) => *format.get_or_insert(new) == new,
                (_, Ok(new)) => *order.get_or_insert(new) == new,
                _ => false,
            };
            if !agrees {
                return Err(invalid());
            }
        }
        if format == Some(DateFormat::German) {
            current.order = DateOrder::Dmy;
        }
        Ok(Self { format: format.unwrap_or(current.format), order: order.unwrap_or(current.order) })
    }
}

impl fmt::Display for DateStyle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.format, self.order)
    }
}
