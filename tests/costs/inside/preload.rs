//! Replaces a few functions of libc in the measured processes, through `LD_PRELOAD`.
//!
//! Heartbeats, time slices and batches depend on the speed of the machine, and so would all counts.
//! With this library, every clock and timeout follows the board, and a sync takes no time.
//!
//! Each exported function has the contract of its original. `syscall` is variadic, but
//! Linux on x86-64 and AArch64 passes such integers like fixed arguments.
#![cfg(target_os = "linux")]

mod board;

use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use board::Board;
use libc::{c_int, c_long, c_uint, c_void, clockid_t, epoll_event, iovec, timespec};

/// The length and the checksum before each message of `quorate-net`.
const FRAME_HEADER_BYTES: usize = 8;
/// The real timeout of a futex. Without one, the kernel would resume the wait after a signal.
const FUTEX_TIMEOUT: timespec = timespec { tv_sec: 24 * 60 * 60, tv_nsec: 0 };

type Syscall = unsafe extern "C" fn(c_long, ...) -> c_long;

struct Loaded {
    board: &'static Board,
    real_syscall: Syscall,
}

static LOADED: OnceLock<Loaded> = OnceLock::new();

#[used]
#[unsafe(link_section = ".init_array")]
static RUN_BEFORE_MAIN: extern "C" fn() = load;

extern "C" fn load() {
    extern "C" fn only_interrupt(_signal: c_int) {}
    // SAFETY: the handler does nothing.
    unsafe { libc::signal(libc::SIGURG, only_interrupt as *const () as usize) };
    // Threads that raced for this would wait in `syscall`, which needs it.
    loaded();
}

fn loaded() -> &'static Loaded {
    LOADED.get_or_init(|| {
        let path = std::env::var_os(board::PATH_VARIABLE).expect("the driver names the board");
        let board = Board::open(path.as_ref()).expect("the driver has created the board");
        // SAFETY: libc has this function, with this type.
        let real_syscall = unsafe {
            let address = libc::dlsym(libc::RTLD_NEXT, c"syscall".as_ptr());
            std::mem::transmute::<*mut c_void, Syscall>(address)
        };
        Loaded { board, real_syscall }
    })
}

fn now() -> Duration {
    Duration::from_nanos(loaded().board.now_nanoseconds.load(SeqCst))
}

fn duration_of(time: timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Repeats a blocking call while signals interrupt it. Returns `None` once the board shows `due`.
fn wait_until(due: Duration, blocking_call: impl Fn() -> c_long) -> Option<c_long> {
    // SAFETY: the call has no conditions.
    let thread = unsafe { libc::gettid() };
    let mut timers = loaded().board.timers.iter();
    let timer =
        timers.find(|timer| timer.thread.compare_exchange(0, thread, SeqCst, SeqCst).is_ok());
    let timer = timer.expect("the board has a timer for each thread");
    timer.process.store(std::process::id().cast_signed(), SeqCst);
    timer.due_nanoseconds.store(due.as_nanos().try_into().unwrap_or(u64::MAX), SeqCst);

    // A signal just before the call is lost, so the driver repeats it until the timer is free.
    let mut result = None;
    while result.is_none() && now() < due {
        let returned = blocking_call();
        // SAFETY: each thread has an errno.
        let is_interrupted = returned < 0 && unsafe { *libc::__errno_location() } == libc::EINTR;
        result = (!is_interrupted).then_some(returned);
    }
    timer.due_nanoseconds.store(0, SeqCst);
    timer.thread.store(0, SeqCst);
    result
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(_clock: clockid_t, time: *mut timespec) -> c_int {
    let now = now();
    let now = timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() };
    unsafe { time.write(now) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    _clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    _left: *mut timespec,
) -> c_int {
    let start = if flags == libc::TIMER_ABSTIME { Duration::ZERO } else { now() };
    wait_until(start + duration_of(unsafe { *time }), || unsafe { libc::pause() }.into());
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    epoll: c_int,
    events: *mut epoll_event,
    capacity: c_int,
    milliseconds: c_int,
) -> c_int {
    let wait =
        |timeout| unsafe { libc::epoll_pwait(epoll, events, capacity, timeout, std::ptr::null()) };
    if milliseconds <= 0 {
        return wait(milliseconds);
    }
    let due = now() + Duration::from_millis(milliseconds as u64);
    wait_until(due, || wait(-1).into()).unwrap_or(0) as c_int
}

/// Locks, channels and parked threads wait here. The parameters are named after futex(2).
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    word: c_long,
    operation: c_long,
    expected: c_long,
    timeout: *const timespec,
    second_word: c_long,
    mask: c_long,
) -> c_long {
    let real = loaded().real_syscall;
    let is_timed_futex = number == libc::SYS_futex && !timeout.is_null();
    let start = match operation as c_int & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAIT if is_timed_futex => now(),
        libc::FUTEX_WAIT_BITSET if is_timed_futex => Duration::ZERO,
        _ => return unsafe { real(number, word, operation, expected, timeout, second_word, mask) },
    };
    let plain_wait = libc::FUTEX_WAIT | (operation as c_int & libc::FUTEX_PRIVATE_FLAG);
    let wait = || unsafe { real(number, word, plain_wait, expected, &FUTEX_TIMEOUT) };
    wait_until(start + duration_of(unsafe { *timeout }), wait).unwrap_or_else(|| {
        unsafe { *libc::__errno_location() = libc::ETIMEDOUT };
        -1
    })
}

#[unsafe(no_mangle)]
extern "C" fn fsync(_file: c_int) -> c_int {
    count_sync();
    0
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(_file: c_int) -> c_int {
    count_sync();
    0
}

/// This only starts the writing, so it is no sync.
#[unsafe(no_mangle)]
extern "C" fn sync_file_range(_file: c_int, _offset: i64, _length: i64, _flags: c_uint) -> c_int {
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwritev2(
    file: c_int,
    parts: *const iovec,
    count: c_int,
    offset: i64,
    flags: c_int,
) -> isize {
    if flags & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0 || syncs_each_write(file) {
        count_sync();
    }
    unsafe { libc::pwritev(file, parts, count, offset) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(file: c_int, data: *mut c_void, length: usize, offset: i64) -> isize {
    unsafe { pwritev2(file, &iovec { iov_base: data, iov_len: length }, 1, offset, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, data: *const c_void, length: usize) -> isize {
    if syncs_each_write(file) {
        count_sync();
    }
    unsafe { libc::writev(file, &iovec { iov_base: data.cast_mut(), iov_len: length }, 1) }
}

/// Whether the file was opened with `O_DSYNC`, or with `O_SYNC`, which includes it.
fn syncs_each_write(file: c_int) -> bool {
    // SAFETY: the call has no memory effects.
    let flags = unsafe { libc::fcntl(file, libc::F_GETFL) };
    flags >= 0 && flags & libc::O_DSYNC != 0
}

fn count_sync() {
    loaded().board.syncs.fetch_add(1, SeqCst);
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(
    socket: c_int,
    data: *const c_void,
    length: usize,
    flags: c_int,
) -> isize {
    if length > 0
        && let Some(frames) =
            count_frames(unsafe { std::slice::from_raw_parts(data.cast(), length) })
    {
        loaded().board.member_messages.fetch_add(frames, SeqCst);
    }
    unsafe { libc::sendto(socket, data, length, flags, std::ptr::null(), 0) }
}

/// Returns `None` for anything but whole frames of `quorate-net`, such as an answer to a client.
fn count_frames(mut bytes: &[u8]) -> Option<u64> {
    let mut frames = 0;
    while !bytes.is_empty() {
        let payload_bytes = u32::from_le_bytes(*bytes.first_chunk()?) as usize;
        bytes = bytes.get(FRAME_HEADER_BYTES + payload_bytes..)?;
        frames += 1;
    }
    Some(frames)
}
