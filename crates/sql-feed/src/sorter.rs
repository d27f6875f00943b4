//! Sorts any number of changes in bounded memory.
//!
//! A full buffer becomes a sorted *run* in the file of level 0. A full level merges into one run of
//! the next, and gives its file back. The files never outlive the process, so they have no version.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use quorate_range_txn::KeyChange;
use quorate_sql_schema::TemporaryFile;
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Result, SqlError};

const BUFFER_BYTES: usize = 1 << 20;
const RUNS_PER_LEVEL: usize = 32;
const WRITE_BYTES: usize = 64 << 10;
const READ_BYTES: usize = 8 << 10;
/// In a file, each change follows its rank and its length.
const HEADER_BYTES: usize = size_of::<Rank>() + size_of::<u64>();

/// Creates temporary files.
pub type Files = Arc<dyn Fn() -> Result<Box<dyn TemporaryFile>> + Send + Sync>;

/// The key of the sort. Equal ranks come in any order.
pub(crate) type Rank = [u64; 4];

pub(crate) struct Ranked {
    pub(crate) rank: Rank,
    pub(crate) change: KeyChange,
}

pub(crate) fn memory_size(change: &KeyChange) -> usize {
    let values = change.old.iter().chain(&change.new).map(|value| value.len());
    size_of::<Ranked>() + change.key.len() + values.sum::<usize>()
}

pub(crate) struct Sorter {
    files: Files,
    buffer: Vec<Ranked>,
    buffer_bytes: usize,
    levels: Vec<Option<Level>>,
}

struct Level {
    file: Box<dyn TemporaryFile>,
    runs: Vec<Range<u64>>,
}

impl Sorter {
    pub(crate) fn new(files: &Files) -> Self {
        Self { files: Arc::clone(files), buffer: Vec::new(), buffer_bytes: 0, levels: Vec::new() }
    }

    pub(crate) async fn push(&mut self, rank: Rank, change: KeyChange) -> Result<()> {
        if self.buffer_bytes >= BUFFER_BYTES {
            Box::pin(self.spill()).await?;
        }
        self.buffer_bytes += memory_size(&change);
        self.buffer.push(Ranked { rank, change });
        Ok(())
    }

    async fn spill(&mut self) -> Result<()> {
        self.buffer_bytes = 0;
        let mut run = Sorted::new(std::mem::take(&mut self.buffer), Vec::new())?;
        for depth in 0.. {
            if depth == self.levels.len() {
                self.levels.push(None);
            }
            let mut level = match self.levels[depth].take() {
                Some(level) => level,
                None => Level { file: (self.files)()?, runs: Vec::new() },
            };
            level.append(run).await?;
            if level.runs.len() < RUNS_PER_LEVEL {
                self.levels[depth] = Some(level);
                break;
            }
            run = Sorted::new(Vec::new(), vec![level])?;
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Sorted> {
        Sorted::new(self.buffer, self.levels.into_iter().flatten().collect())
    }
}

impl Level {
    async fn append(&mut self, mut run: Sorted) -> Result<()> {
        let start = self.runs.last().map_or(0, |last| last.end);
        let (mut end, mut pending) = (start, Vec::new());
        while let Some(Ranked { rank, change: KeyChange { key, at, old, new } }) = run.next()? {
            let body = postcard::to_extend(&(key, at, old, new), Vec::new());
            let body = body.expect("postcard encodes our types");
            pending.extend(rank.into_iter().chain([body.len() as u64]).flat_map(u64::to_le_bytes));
            pending.extend(body);
            if pending.len() >= WRITE_BYTES || run.peek().is_none() {
                self.file.append(&pending)?;
                end += pending.len() as u64;
                pending.clear();
                yield_now().await;
            }
        }
        self.runs.push(start..end);
        Ok(())
    }
}

/// Changes, ascending by rank.
#[derive(Default)]
pub(crate) struct Sorted {
    /// Descending.
    buffer: Vec<Ranked>,
    levels: Vec<Level>,
    runs: Vec<RunReader>,
    heads: BinaryHeap<Reverse<Head>>,
}

/// The next change of a run. Its body stays in the file, because it can be large.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    rank: Rank,
    run: usize,
    length: usize,
}

struct RunReader {
    level: usize,
    unread: Range<u64>,
    /// Ends with the first unread bytes, from `used` on.
    ahead: Vec<u8>,
    used: usize,
}

impl Sorted {
    fn new(mut buffer: Vec<Ranked>, levels: Vec<Level>) -> Result<Self> {
        buffer.sort_unstable_by_key(|it| Reverse(it.rank));
        let mut runs = Vec::new();
        for (level, Level { runs: ranges, .. }) in levels.iter().enumerate() {
            let reader = |unread| RunReader { level, unread, ahead: Vec::new(), used: 0 };
            runs.extend(ranges.iter().cloned().map(reader));
        }
        let mut sorted = Self { buffer, levels, runs, heads: BinaryHeap::new() };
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
        let Reverse(Head { rank, run, length }) = self.heads.pop().expect("a file has the least");
        let body = postcard::from_bytes(self.take(run, length)?);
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
        if self.runs[run].unread.is_empty() {
            self.runs[run].ahead = Vec::new();
            return Ok(());
        }
        let (words, _) = self.take(run, HEADER_BYTES)?.as_chunks();
        let [rank @ .., length]: [u64; 5] = std::array::from_fn(|at| u64::from_le_bytes(words[at]));
        self.heads.push(Reverse(Head { rank, run, length: length as usize }));
        Ok(())
    }

    fn take(&mut self, run: usize, length: usize) -> Result<&[u8]> {
        let RunReader { level, unread, ahead, used } = &mut self.runs[run];
        let rest = unread.end - unread.start;
        if length as u64 > rest {
            return Err(damaged());
        }
        if ahead.len() - *used < length {
            (*ahead, *used) = (vec![0; rest.min(length.max(READ_BYTES) as u64) as usize], 0);
            self.levels[*level].file.read_at(unread.start, ahead)?;
        }
        unread.start += length as u64;
        *used += length;
        Ok(&ahead[*used - length..*used])
    }
}

fn damaged() -> SqlError {
    SqlError::corrupt("change in a temporary file")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use quorate_range_placement::Timestamp;

    use super::*;

    struct Memory(Vec<u8>);

    impl TemporaryFile for Memory {
        fn append(&mut self, bytes: &[u8]) -> Result<()> {
            self.0.extend_from_slice(bytes);
            Ok(())
        }

        fn read_at(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
            buffer.copy_from_slice(&self.0[offset as usize..][..buffer.len()]);
            Ok(())
        }
    }

    #[test]
    fn changes_of_all_sizes_return_in_order_from_several_levels() {
        const COUNT: u64 = 4001;
        let value = |number| Some(vec![number as u8; number as usize * 31 % 20_000].into());
        let files: Files = Arc::new(|| Ok(Box::new(Memory(Vec::new()))));
        let mut sorter = Sorter::new(&files);
        for number in (0..COUNT).map(|step| step * 1237 % COUNT) {
            let change =
                KeyChange { key: "k".into(), at: Timestamp(number), old: None, new: value(number) };
            let mut push = pin!(sorter.push([number / 9, 0, 0, number], change));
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
