#![doc = include_str!("../README.md")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::thread;
use std::time::Duration;

use mimalloc::MiMalloc;
use quorate_process::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    /// It has no destructor, so using it never allocates.
    static BALANCE: Cell<isize> = const { Cell::new(0) };
}

/// mimalloc, with a balance for each thread.
struct Counting;

#[inline]
fn count(bytes: isize) {
    BALANCE.with(|balance| balance.update(|before| before.wrapping_add(bytes)));
}

// SAFETY: each method passes its arguments and its caller's promises on to mimalloc.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        // Every block is aligned for a pointer, so most requests can skip mimalloc's test for that.
        if layout.align() <= align_of::<usize>() {
            return mi_malloc(layout.size());
        }
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size().cast_signed());
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-layout.size().cast_signed());
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size.cast_signed() - layout.size().cast_signed());
        unsafe { MiMalloc.realloc(pointer, layout, new_size) }
    }
}

/// mimalloc's default `purge_delay`: it keeps freed memory for reuse at least this long.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

// SAFETY: `mimalloc.h` declares them like this, and any thread may call them at any time.
unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut u8;
    safe fn mi_thread_init();
    safe fn mi_collect(force: bool);
}

/// Lets libraries ask this allocator, and starts a thread that returns freed memory to the system.
pub fn start() {
    Allocator { thread_bytes: || BALANCE.get(), purge: || mi_collect(true) }.announce();
    // Without this thread the program works as well, and only keeps more memory.
    let _ = thread::Builder::new().name("purge".to_owned()).spawn(purge_freed_memory);
}

/// mimalloc purges only during other work, so an idle server
/// would keep what it needed for its start or for its last burst of requests.
fn purge_freed_memory() {
    // `mi_collect` does nothing on a thread that has no heap yet.
    mi_thread_init();
    loop {
        thread::sleep(PURGE_INTERVAL);
        mi_collect(false);
    }
}
