//! The number of threads that serve clients: `--client-threads`.

use std::num::NonZeroUsize;

use quorate_net::threads::FILES_PER_THREAD;

use super::{ConfigError, Flags};

const FLAG: &str = "client-threads";
const THREADS_MAX: usize = 256;
/// By default, the threads take at most this part of the files that the process may open.
const FILES_DIVISOR: usize = 32;

/// How many threads serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThreadCount {
    PerCore,
    Fixed(usize),
}

impl ThreadCount {
    pub(super) fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        match flags.number(FLAG) {
            None | Some(0) => Ok(Self::PerCore),
            Some(value @ ..0) => Err(ConfigError::Negative { flag: FLAG, value }),
            Some(_) => flags.positive_up_to(FLAG, THREADS_MAX as u64).map(Self::Fixed),
        }
    }

    /// The number for this process, which may open `files_max` files.
    pub(crate) fn resolve(self, files_max: u64) -> usize {
        match self {
            Self::Fixed(count) => count,
            Self::PerCore => {
                // This follows the affinity mask and the quota of the cgroup.
                let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
                let files = usize::try_from(files_max).unwrap_or(usize::MAX) / FILES_DIVISOR;
                cores.min(files / FILES_PER_THREAD).clamp(1, THREADS_MAX)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(text: &str, files_max: u64) -> Result<usize, ConfigError> {
        let flags = Flags::parse([format!("--{FLAG}={text}")], []).unwrap();
        Ok(ThreadCount::from_flags(&flags)?.resolve(files_max))
    }

    #[test]
    fn the_default_follows_cores_and_files_and_a_number_has_limits() {
        let cores = std::thread::available_parallelism().unwrap().get();
        assert_eq!(count("0", u64::MAX), Ok(cores.min(THREADS_MAX)));
        assert_eq!(count("0", 100), Ok(1));
        assert_eq!(count("256", 100), Ok(256));
        assert!(matches!(count("257", 100), Err(ConfigError::TooLarge { flag: FLAG, .. })));
        assert!(matches!(count("-1", 100), Err(ConfigError::Negative { flag: FLAG, .. })));
    }
}
