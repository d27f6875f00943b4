//! Seeded fuzzing as ordinary tests. A test gives [`fuzz`] valid samples and a reader. No mutation of a
//! sample may make the reader panic, or take memory out of proportion to its length.
//!
//! libFuzzer would need separate builds and public entry points. These tests reach private decoders,
//! but have no coverage feedback: they keep the inputs that a reader accepts, and mutate them further.

mod memory;
mod mutation;
mod random;

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::Once;

pub use memory::Counting;
pub use random::Random;

/// Inputs of each test, unless `QUORATE_INPUTS` sets another number.
const INPUTS: u64 = 5000;
/// Accepted inputs that are kept for further mutations.
const KEPT_MAX: usize = 256;
/// The memory that a reader may take: a fixed part, and a part for each byte of input.
const MEMORY_BYTES_MAX: (usize, usize) = (2 << 20, 512);

/// Calls `read` with mutations of the samples. It returns whether it accepts the input. A reader that
/// is `cost` times slower than a simple decoder gets as many times fewer inputs. `QUORATE_SEED` chooses
/// the inputs.
///
/// # Panics
/// If `read` panics, takes too much memory, or rejects a sample; if [`Counting`] is not the allocator.
pub fn fuzz(cost: u64, samples: &[impl AsRef<[u8]>], mut read: impl FnMut(&[u8]) -> bool) {
    let (mut kept, bytes) =
        memory::peak(|| samples.iter().map(|it| it.as_ref().to_vec()).collect::<Vec<_>>());
    assert!(bytes > 0, "the test needs samples, and `Counting` as its global allocator");
    for sample in &kept {
        assert!(read(sample), "a sample is rejected: b\"{}\"", sample.escape_ascii());
    }
    let mut random = Random::new(number("QUORATE_SEED", 0));
    let inputs = (number("QUORATE_INPUTS", INPUTS) / cost).max(100);
    let (mut accepted, mut bytes_max) = (0, 0);
    for _ in 0..inputs {
        // Half begin at a sample, because the kept inputs drift towards what is easiest to accept.
        let count = *random.choose(&[samples.len(), kept.len()]);
        let input = mutation::mutated(&mut random, &kept[..count]);
        let (outcome, bytes) = memory::peak(|| without_panic(|| read(&input)));
        let Some(is_accepted) = outcome else {
            panic!("the input was b\"{}\"", input.escape_ascii())
        };
        let limit = MEMORY_BYTES_MAX.0 + MEMORY_BYTES_MAX.1 * input.len();
        assert!(bytes <= limit, "{bytes} bytes of memory for b\"{}\"", input.escape_ascii());
        bytes_max = bytes_max.max(bytes);
        if is_accepted {
            accepted += 1;
            kept.push(input);
            if kept.len() > samples.len() + KEPT_MAX {
                kept.swap_remove(samples.len() + random.below(KEPT_MAX));
            }
        }
    }
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    println!("\n{inputs} inputs: {name} accepted {accepted}, and took at most {bytes_max} bytes");
}

/// `None` after any panic on this thread, also if a task of a runtime has swallowed it.
fn without_panic<T>(work: impl FnOnce() -> T) -> Option<T> {
    static HOOK: Once = Once::new();
    thread_local!(static PANICKED: Cell<bool> = const { Cell::new(false) });
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICKED.set(true);
            print(info);
        }));
    });
    PANICKED.set(false);
    catch_unwind(AssertUnwindSafe(work)).ok().filter(|_| !PANICKED.get())
}

/// A number from the environment.
///
/// # Panics
/// If the variable is set to something else.
pub fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Counting = Counting;

    #[test]
    #[should_panic(expected = "the input was")]
    fn a_trusted_index_is_found() {
        fuzz(1, &[[1, 7]], |input| input.first().is_some_and(|&at| input[usize::from(at)] == 7));
    }

    #[test]
    #[should_panic(expected = "bytes of memory")]
    fn a_trusted_length_is_found() {
        fuzz(1, &[[1]], |input| {
            let bytes = input.first().map_or(0, |&blocks| usize::from(blocks) << 16);
            std::hint::black_box(Vec::<u8>::with_capacity(bytes)).is_empty()
        });
    }
}
