//! The programs `quorate` and `costs-member` in one, with an allocator that counts its calls.

mod board;
mod library;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::process::ExitCode;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;

use board::Board;
use mimalloc::MiMalloc;
use quorate_process::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Counting = Counting;
static BOARD: OnceLock<&Board> = OnceLock::new();

thread_local! {
    /// As in `quorate-allocator`: SQL sizes its caches and batches by this.
    static THREAD_BYTES: Cell<isize> = const { Cell::new(0) };
}

fn main() -> anyhow::Result<ExitCode> {
    let board = Board::open(std::env::var(board::PATH_VARIABLE)?.as_ref())?;
    BOARD.get_or_init(|| board);
    Allocator { thread_bytes: || THREAD_BYTES.get(), purge: || {} }.announce();
    if std::env::args().nth(1).is_some_and(|command| command == "library") {
        return library::run().map(|()| ExitCode::SUCCESS);
    }
    Ok(quorate_server::cli::run())
}

/// The trait's own `realloc` and `alloc_zeroed` call `alloc`, so each counts once.
struct Counting;

// SAFETY: each method passes its arguments and its caller's promises on to mimalloc.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(board) = BOARD.get() {
            board.allocations.fetch_add(1, Relaxed);
        }
        THREAD_BYTES.set(THREAD_BYTES.get().wrapping_add_unsigned(layout.size()));
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        THREAD_BYTES.set(THREAD_BYTES.get().wrapping_sub_unsigned(layout.size()));
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }
}
