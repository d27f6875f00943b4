//! What a client cannot easily observe. The files in `tests/sql/logic` test the results of queries.

mod fixture; // a session, and a table in memory
mod programs; // the code that travels to ranges
mod recheck; // rows that change while a statement waits for their lock
mod resources; // memory, temporary files and yielding
mod streaming; // operators that yield rows before their input ends

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
