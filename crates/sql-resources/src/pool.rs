//! The rule by which sessions share one resource.
//!
//! Each holder has a *guaranteed* amount, whatever the others do. Beyond it, it borrows from the
//! *common* amount, within two limits:
//!
//! - Each [`Need`] has a ceiling on the total of all loans. So what is merely useful, or may be held
//!   for hours, leaves room for running statements.
//! - A holder's own loan counts a quarter more. So one holder always leaves a fifth to the others.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Why a session wants more. The number is the ceiling, in quarters of the common amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// It saves time, and may be held while the session rests, like a cursor's full page.
    Comfort = 1,
    /// It makes a running statement faster, like the memory of a sort.
    Speed = 2,
    /// The session cannot do without it, and may hold it while it rests or waits.
    Keep = 3,
    /// A running statement cannot do without it.
    Run = 4,
}

/// A holder's loan counts again, divided by this.
const OWN_LOAN_DIVISOR: usize = 4;

pub(crate) struct Pool {
    guaranteed: usize,
    common: usize,
    lent: AtomicUsize,
    held: AtomicUsize,
}

/// What one holder has taken from one pool.
#[derive(Default)]
pub(crate) struct Holding(AtomicUsize);

impl Holding {
    pub(crate) fn amount(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl Pool {
    pub(crate) fn new(guaranteed: usize, common: usize) -> Self {
        Self { guaranteed, common, lent: AtomicUsize::new(0), held: AtomicUsize::new(0) }
    }

    /// The total of all holders.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    /// Threads that ask at the same moment can all get a yes. That exceeds a ceiling by at most one
    /// request for each thread, and saves a lock.
    pub(crate) fn admits(&self, holding: &Holding, more: usize, need: Need) -> bool {
        let before = holding.amount();
        let loan = self.loan(before.saturating_add(more));
        let lent = self.lent.load(Relaxed).saturating_add(loan - self.loan(before));
        loan == 0 || lent.saturating_add(loan / OWN_LOAN_DIVISOR) <= self.common / 4 * need as usize
    }

    /// What one holder gets while no other has a loan.
    pub(crate) fn holding_max(&self) -> usize {
        self.guaranteed + self.common / (OWN_LOAN_DIVISOR + 1) * OWN_LOAN_DIVISOR
    }

    pub(crate) fn take(&self, holding: &Holding, amount: usize) {
        let before = holding.0.fetch_add(amount, Relaxed);
        self.held.fetch_add(amount, Relaxed);
        if before + amount > self.guaranteed {
            self.lent.fetch_add(self.loan(before + amount) - self.loan(before), Relaxed);
        }
    }

    pub(crate) fn give_back(&self, holding: &Holding, amount: usize) {
        let before = holding.0.fetch_sub(amount, Relaxed);
        self.held.fetch_sub(amount, Relaxed);
        if before > self.guaranteed {
            self.lent.fetch_sub(self.loan(before) - self.loan(before - amount), Relaxed);
        }
    }

    fn loan(&self, held: usize) -> usize {
        held.saturating_sub(self.guaranteed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(pool: &Pool, need: Need) -> Holding {
        let holding = Holding::default();
        while pool.admits(&holding, 1, need) {
            pool.take(&holding, 1);
        }
        holding
    }

    #[test]
    fn greedy_holders_leave_each_other_holder_its_guarantee() {
        let pool = Pool::new(10, 1000);
        let holdings = [(); 6].map(|()| take_all(&pool, Need::Run));
        assert_eq!(holdings.each_ref().map(Holding::amount), [810, 170, 42, 17, 11, 10]);
        holdings.iter().for_each(|holding| pool.give_back(holding, holding.amount()));
        assert_eq!((pool.held(), take_all(&pool, Need::Run).amount()), (0, 810));
    }

    #[test]
    fn any_number_of_holders_leave_room_for_a_greater_need() {
        let pool = Pool::new(0, 1000);
        for (need, ceiling) in [(Need::Comfort, 250), (Need::Speed, 500), (Need::Keep, 750)] {
            let _holdings = [(); 20].map(|()| take_all(&pool, need));
            assert_eq!(pool.held(), ceiling);
        }
        assert_eq!(take_all(&pool, Need::Run).amount(), 200);
    }
}
