//! Directed tests, and a taste of the seeds.

mod costs;
mod feeds;
mod postgres;
mod scene;
mod script;
mod seeds;
