//! Directed tests, and a taste of the seeds.

mod backups;
mod banned_readers;
mod bookings;
mod connection_limits;
mod costs;
mod damage;
mod ddl_shortcuts;
mod feeds;
mod hot_rows;
mod large_objects;
mod large_values;
mod levels;
mod limited_bans;
mod loads;
mod migrations;
mod open_transactions;
mod replies;
mod resignations;
mod round_trips;
mod scans;
mod scene;
mod scripts;
mod seeds;
mod statistics;
mod tenants;
mod vectors;
