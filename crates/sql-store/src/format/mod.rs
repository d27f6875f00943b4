//! The bytes of keys, rows and catalog records.

pub(crate) mod descriptor;
pub(crate) mod exclusion;
pub(crate) mod keys;
pub(crate) mod large;
pub(crate) mod record;
pub(crate) mod row;
#[cfg(test)]
mod tests;
