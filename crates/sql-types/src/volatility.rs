//! The volatility of functions.

/// For how long equal arguments give equal results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    /// Always. A built-in function then needs no session.
    Immutable,
    /// Within a statement.
    Stable,
    /// Not even twice in a row.
    Volatile,
}
