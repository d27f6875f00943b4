//! Reads one page from a view, on a leader or on any other replica.

use quorate_range_mvcc::{Query, Survey, TransactionMeta};

use crate::RangeView;
use crate::message::{Failure, Reply};
use crate::node::Node;
use crate::writers::Fates;

/// The reply, or the transactions whose fates the reader must learn first.
pub(crate) type Attempt = Result<Reply, Vec<TransactionMeta>>;

impl Node {
    /// Passes the rows through the program. If that fails, or its output exceeds a page, the reply
    /// has the rows.
    pub(crate) fn read_page(
        &self,
        view: &RangeView,
        query: &Query,
        program: Option<&[u8]>,
        fates: &Fates,
        survey: &mut Survey,
    ) -> Result<Attempt, Failure> {
        let Some(program) = program else {
            return Ok(self.stored(view.store().read(query, fates, survey))?.map(Reply::Page));
        };
        let (keys_max, bytes_max) = (self.config.page_keys_max, self.config.page_bytes_max);
        if let Some(mut reducer) = self.extension().and_then(|it| it.reducer(program)) {
            let unused = survey.clone();
            let page = view.store().stream(query, fates, survey, &mut |row| reducer.add(row));
            let stopped_at = match self.stored(page)? {
                Ok(page) => page.stopped_at,
                Err(unknown) => return Ok(Err(unknown)),
            };
            if let Some(output) = reducer.finish().filter(|it| it.len() <= bytes_max) {
                return Ok(Ok(Reply::Reduced { output, stopped_at }));
            }
            *survey = unused;
        }
        // The reader has expected little output, and may have asked for several pages at once.
        self.read_page(view, &Query { keys_max, bytes_max, ..query.clone() }, None, fates, survey)
    }
}
