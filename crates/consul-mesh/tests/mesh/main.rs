//! Golden scripts, imports of snapshots, and damaged input.

mod fuzz;
mod scripts;
mod snapshots;

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
