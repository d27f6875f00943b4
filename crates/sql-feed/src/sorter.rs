//! Sorts any number of changes in bounded memory.
//!
//! A full buffer becomes a sorted *run* in the file of level 0. A full level merges into one run of
//! the next, and gives its file back. In a file, each change is two records: its rank, and its body.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem::take;
use std::ops::Range;

use quorate_range_txn::KeyChange;
use quorate_sql_resources::{Reservation, Share, SpillFile, SpillReader};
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
    levels: Vec<Level>,
}

#[derive(Default)]
struct Level {
    file: SpillFile,
    runs: Vec<Range<u64>>,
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
                self.levels.push(Level::default());
            }
            let level = &mut self.levels[depth];
            level.append(run, &self.share).await?;
            if level.runs.len() < RUNS_PER_LEVEL {
                break;
            }
            run = Sorted::new(Vec::new(), Reservation::default(), vec![take(level)])?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Sorted> {
        self.levels.retain(|level| !level.runs.is_empty());
        Sorted::new(self.buffer, self.memory, self.levels)
    }
}

impl Level {
    async fn append(&mut self, mut run: Sorted, share: &Share) -> Result<()> {
        let start = self.file.end();
        let mut yielded_at = start;
        while let Some(Ranked { rank, change: KeyChange { key, at, old, new } }) = run.next()? {
            self.file.push(share, |out| out.extend(rank.into_iter().flat_map(u64::to_le_bytes)))?;
            self.file.push(share, |out| {
                *out =
                    postcard::to_extend(&(key, at, old, new), take(out)).expect("it is plain data");
            })?;
            if self.file.end() - yielded_at >= BYTES_PER_YIELD {
                yielded_at = self.file.end();
                yield_now().await;
            }
        }
        self.runs.push(start..self.file.end());
        Ok(())
    }
}

/// Changes, ascending by rank.
#[derive(Default)]
pub(crate) struct Sorted {
    /// Descending.
    buffer: Vec<Ranked>,
    _memory: Reservation,
    levels: Vec<Level>,
    runs: Vec<RunReader>,
    heads: BinaryHeap<Reverse<Head>>,
}

/// The next change of a run. Its body stays in the file, because it can be large.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    rank: Rank,
    run: usize,
}

struct RunReader {
    level: usize,
    reader: SpillReader,
    end: u64,
}

impl Sorted {
    fn new(mut buffer: Vec<Ranked>, memory: Reservation, levels: Vec<Level>) -> Result<Self> {
        buffer.sort_unstable_by_key(|it| Reverse(it.rank));
        let mut runs = Vec::new();
        for (level, Level { runs: ranges, .. }) in levels.iter().enumerate() {
            runs.extend(ranges.iter().map(|range| RunReader {
                level,
                reader: SpillReader::at(range.start),
                end: range.end,
            }));
        }
        let mut sorted = Self { buffer, _memory: memory, levels, runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.read_head(run)).map(|()| sorted)
    }

    pub(crate) fn peek(&self) -> Option<Rank> {
        let in_files = self.heads.peek().map(|head| head.0.rank);
        in_files.into_iter().chain(self.buffer.last().map(|it| it.rank)).min()
    }

    pub(crate) fn next(&mut self) -> Result<Option<Ranked>> {
        if self.buffer.last().map(|it| it.rank) == self.peek() {
            return Ok(self.buffer.pop());
        }
        let Reverse(Head { rank, run }) = self.heads.pop().expect("a file has the least");
        let body = postcard::from_bytes(self.read(run)?);
        let (key, at, old, new) = body.map_err(|_| damaged())?;
        self.read_head(run)?;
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

    fn read_head(&mut self, run: usize) -> Result<()> {
        let RunReader { reader, end, .. } = &mut self.runs[run];
        if reader.offset == *end {
            // This frees its memory.
            *reader = SpillReader::at(*end);
            return Ok(());
        }
        let words: [_; 5] = self.read(run)?.as_chunks().0.try_into().map_err(|_| damaged())?;
        self.heads.push(Reverse(Head { rank: words.map(u64::from_le_bytes), run }));
        Ok(())
    }

    fn read(&mut self, run: usize) -> Result<&[u8]> {
        let RunReader { level, reader, .. } = &mut self.runs[run];
        self.levels[*level].file.read(reader)
    }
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
        let mut sorted = sorter.finish().unwrap();
        assert_eq!(sorted.levels.len(), 2);
        for number in 0..COUNT {
            let change = sorted.next().unwrap().unwrap().change;
            assert!(change.at.0 == number && change.new == value(number), "{number}");
        }
        assert!(sorted.next().unwrap().is_none());
    }
}
