//! Limits for the measured figures.

struct Bar {
    what: String,
    measured: f64,
    limit: Limit,
}

enum Limit {
    AtMost(f64),
    AtLeast(f64),
}

/// The limits of a command, with the measured figures.
#[derive(Default)]
pub struct Bars(Vec<Bar>);

impl Bars {
    /// Requires that `measured` does not exceed `most`.
    pub fn at_most(&mut self, what: impl Into<String>, measured: f64, most: f64) {
        self.0.push(Bar { what: what.into(), measured, limit: Limit::AtMost(most) });
    }

    /// Requires that `measured` reaches `least`.
    pub fn at_least(&mut self, what: impl Into<String>, measured: f64, least: f64) {
        self.0.push(Bar { what: what.into(), measured, limit: Limit::AtLeast(least) });
    }

    /// Whether every figure is within its limit.
    pub fn all_hold(&self) -> bool {
        self.0.iter().all(Bar::holds)
    }

    /// Prints a line with a verdict for each limit.
    pub fn print(&self) {
        println!();
        for bar in &self.0 {
            let verdict = if bar.holds() { "PASS" } else { "FAIL" };
            let (bound, limit) = match bar.limit {
                Limit::AtMost(most) => ("at most", most),
                Limit::AtLeast(least) => ("at least", least),
            };
            println!("{verdict}  {}: {:.3}, {bound} {limit:.2}", bar.what, bar.measured);
        }
    }
}

impl Bar {
    /// False for NaN.
    fn holds(&self) -> bool {
        match self.limit {
            Limit::AtMost(most) => self.measured <= most,
            Limit::AtLeast(least) => self.measured >= least,
        }
    }
}
