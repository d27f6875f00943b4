//! Sorts any number of changes in bounded memory.
//!
//! A full buffer becomes a sorted *run* in the file of level 0. A full level merges into one run of
//! the next, and gives its file back. In a file, a rank is big-endian, so its bytes have its order.

use std::cmp::Reverse;
use std::mem::take;

use quorate_range_txn::KeyChange;
use quorate_sql_resources::{Merge, Reservation, RunFile, Share};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError};

const RUNS_PER_LEVEL: usize = 32;
/// A merge lets other tasks run after this many bytes.
const BYTES_PER_YIELD: u64 = 64 << 10;

/// The key of the sort. Equal ranks come in any order.
pub(crate) type Rank = [u64; 5];

pub(crate) struct Ranked {
    pub(crate) rank: Rank,
    pub(crate) change: KeyChange,
}

pub(crate) fn memory_size(change: &KeyChange) -> usize {
    let values = change.old.iter().chain(&change.new).map(|value| value.len());
    size_of::<Ranked>() + change.key.len() + values.sum::<usize>()
}

pub(crate) struct Sorter {
    share: Share,
    buffer: Vec<Ranked>,
    memory: Reservation,
    levels: Vec<RunFile>,
}

impl Sorter {
    pub(crate) fn new(share: &Share) -> Self {
        let (buffer, memory, levels) = Default::default();
        Self { share: share.clone(), buffer, memory, levels }
    }

    pub(crate) async fn push(&mut self, rank: Rank, change: KeyChange) -> Result<()> {
        if self.memory.is_full_batch(&self.share) {
            Box::pin(self.spill()).await?;
        }
        self.memory.record(self.memory.bytes() + memory_size(&change), &self.share);
        self.buffer.push(Ranked { rank, change });
        Ok(())
    }

    async fn spill(&mut self) -> Result<()> {
        let mut run = Sorted::new(take(&mut self.buffer), take(&mut self.memory), Vec::new())?;
        for depth in 0.. {
            if depth == self.levels.len() {
                self.levels.push(RunFile::default());
            }
            let level = &mut self.levels[depth];
            append(run, level, &self.share).await?;
            if level.run_count() < RUNS_PER_LEVEL {
                break;
            }
            run = Sorted::new(Vec::new(), Reservation::default(), vec![take(level)])?;
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Sorted> {
        Sorted::new(self.buffer, self.memory, self.levels)
    }
}

async fn append(mut run: Sorted, level: &mut RunFile, share: &Share) -> Result<()> {
    let mut yielded_at = level.bytes();
    while let Some(Ranked { rank, change: KeyChange { key, at, old, new } }) = run.next()? {
        level.push(rank.map(u64::to_be_bytes).as_flattened(), share, |out| {
            postcard::serialize_with_flavor(&(key, at, old, new), out).expect("it is plain data");
        })?;
        if level.bytes() - yielded_at >= BYTES_PER_YIELD {
            yielded_at = level.bytes();
            yield_now().await;
        }
    }
    level.end_run();
    Ok(())
}

/// Changes, ascending by rank.
#[derive(Default)]
pub(crate) struct Sorted {
    /// Descending.
    buffer: Vec<Ranked>,
    _memory: Reservation,
    runs: Merge,
    /// The least rank in `runs`.
    in_files: Option<Rank>,
}

impl Sorted {
    fn new(mut buffer: Vec<Ranked>, memory: Reservation, levels: Vec<RunFile>) -> Result<Self> {
        buffer.sort_unstable_by_key(|ranked| Reverse(ranked.rank));
        let mut runs = Merge::default();
        levels.into_iter().try_for_each(|level| runs.add(level))?;
        let in_files = runs.peek().map(decode_rank).transpose()?;
        Ok(Self { buffer, _memory: memory, runs, in_files })
    }

    pub(crate) fn peek(&self) -> Option<Rank> {
        self.in_files.into_iter().chain(self.buffer.last().map(|ranked| ranked.rank)).min()
    }

    pub(crate) fn next(&mut self) -> Result<Option<Ranked>> {
        let in_buffer = self.buffer.last().map(|ranked| ranked.rank);
        let Some(rank) = self.in_files.filter(|_| in_buffer != self.peek()) else {
            return Ok(self.buffer.pop());
        };
        let body = self.runs.pop(|_, body| postcard::from_bytes(body).map_err(|_| damaged()))?;
        let (key, at, old, new) = body.expect("a run has the least rank");
        self.in_files = self.runs.peek().map(decode_rank).transpose()?;
        Ok(Some(Ranked { rank, change: KeyChange { key, at, old, new } }))
    }

    /// The next change, if its rank begins with these numbers.
    pub(crate) fn next_with(&mut self, prefix: &[u64]) -> Result<Option<Ranked>> {
        if self.peek().is_some_and(|rank| rank.starts_with(prefix)) {
            self.next()
        } else {
            Ok(None)
        }
    }
}

fn decode_rank(key: &[u8]) -> Result<Rank> {
    let words: [_; 5] = key.as_chunks().0.try_into().map_err(|_| damaged())?;
    Ok(words.map(u64::from_be_bytes))
}

fn damaged() -> SqlError {
    SqlError::corrupt("change in a temporary file")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt as _;
    use quorate_range_placement::Timestamp;
    use quorate_sql_resources::{Account, Budget, FilesInMemory};

    use super::*;

    #[test]
    fn changes_of_all_sizes_return_in_order_from_several_levels() {
        const COUNT: u64 = 4001;
        let value = |number| Some(vec![number as u8; number as usize * 31 % 20_000].into());
        let budget =
            Budget { sessions_max: 1, share_bytes: 4 << 20, common_bytes: 0, files_max: 8 };
        let mut sorter = Sorter::new(&Account::new(budget, Arc::new(FilesInMemory)).open_share());
        for number in (0..COUNT).map(|step| step * 1237 % COUNT) {
            let change =
                KeyChange { key: "k".into(), at: Timestamp(number), old: None, new: value(number) };
            let mut push = pin!(sorter.push([number / 9, 0, 0, 0, number], change));
            std::iter::repeat_with(|| push.as_mut().now_or_never())
                .flatten()
                .next()
                .unwrap()
                .unwrap();
        }
        assert_eq!(sorter.levels.iter().filter(|level| level.run_count() > 0).count(), 2);
        let mut sorted = sorter.finish().unwrap();
        for number in 0..COUNT {
            let change = sorted.next().unwrap().unwrap().change;
            assert!(change.at.0 == number && change.new == value(number), "{number}");
        }
        assert!(sorted.next().unwrap().is_none());
    }
}
