//! The parser: precedence, limits and damaged input.

mod access;
mod ddl;
mod fingerprint;
mod grammar;
mod plpgsql;
