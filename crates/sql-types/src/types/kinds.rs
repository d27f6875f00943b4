//! The two ways to group types.

/// How a type is defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeKind {
    /// By a module of this crate.
    Base,
    /// By the type of its elements.
    Array,
    /// By a list of labels.
    Enum,
    /// By another type, and constraints on its values.
    Domain,
    /// By the type of its bounds. Built-in range types count as `Base`.
    Range,
    /// By the columns of a relation.
    Composite,
}

/// A group of types that can have a common type. Each has its letter of `pg_type.typcategory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Category {
    /// Arrays and the catalog's vectors.
    Array = b'A',
    /// `boolean`.
    Boolean = b'B',
    /// Row types.
    Composite = b'C',
    /// Dates, times and timestamps.
    DateTime = b'D',
    /// Enums.
    Enum = b'E',
    /// `point`.
    Geometric = b'G',
    /// `inet` and `cidr`.
    Network = b'I',
    /// Numbers and OIDs.
    Numeric = b'N',
    /// Types that no column of a user's table can have.
    Pseudo = b'P',
    /// Range types.
    Range = b'R',
    /// `text` and its kinds.
    String = b'S',
    /// `interval`.
    Timespan = b'T',
    /// Types without relatives, such as `uuid`.
    User = b'U',
    /// `bit` and `bit varying`.
    BitString = b'V',
    /// A literal whose type is not known yet.
    Unknown = b'X',
    /// Types that are meant for the catalog.
    Internal = b'Z',
}
