//! Tests of plans. The files in `tests/sql/logic` test what the plans compute.

mod fixture; // catalogs without a store
mod former; // views of earlier releases
mod fuzz; // mutated statements
mod limits; // very large statements
mod scripts; // the plans that statements get
mod templates; // texts that differ only in literals

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
