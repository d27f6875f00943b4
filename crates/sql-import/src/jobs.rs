//! Shares work among `--jobs` workers.

use std::cell::RefCell;

use futures_util::future::try_join_all;

use crate::{Import, Result};

/// Runs `work` for each item, in order. Each worker first gets its connections from `open`. The
/// first error ends all workers.
pub(crate) async fn for_each<T, W>(
    import: &Import<'_>,
    items: &[T],
    open: impl AsyncFn() -> Result<W>,
    work: impl AsyncFn(&mut W, &T) -> Result<()>,
) -> Result<()> {
    let queue = RefCell::new(items.iter());
    let next = || queue.borrow_mut().next();
    let workers = (0..items.len().min(import.options.jobs.into())).map(|_| async {
        let mut worker = open().await?;
        while let Some(item) = next() {
            work(&mut worker, item).await?;
        }
        Ok(())
    });
    try_join_all(workers).await.map(drop)
}
