//! The aggregates of two variables.

use quorate_sql_types::{Result, Type, Value};

use crate::scalar::float;

/// The sums of both variables, and of the products of their distances from the means, by Youngs and
/// Cramer's method.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moments {
    count: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Moments {
    pub(super) fn add(&mut self, x: f64, y: f64) -> Result<()> {
        let old = *self;
        (self.count, self.x, self.y) = (old.count + 1.0, old.x + x, old.y + y);
        let (dx, dy) = (x * self.count - self.x, y * self.count - self.y);
        let weight = 1.0 / (self.count * old.count).max(1.0);
        let grown = |sum: f64, product: f64, sources: &[f64]| {
            let sum = sum + product * weight;
            float::sum(sum, Type::FLOAT8, sources)
                .map(|_| if sum.is_finite() { sum } else { f64::NAN })
        };
        float::sum(self.x, Type::FLOAT8, &[old.x, x])?;
        float::sum(self.y, Type::FLOAT8, &[old.y, y])?;
        self.xx = grown(old.xx, dx * dx, &[old.x, x])?;
        self.yy = grown(old.yy, dy * dy, &[old.y, y])?;
        self.xy = grown(old.xy, dx * dy, &[old.x, x, old.y, y])?;
        Ok(())
    }

    pub(super) fn result(self, name: &str) -> Value {
        let Self { count, x, y, xx, yy, xy } = self;
        Value::Float8(match name {
            "regr_avgx" => x / count,
            "regr_avgy" => y / count,
            "regr_sxx" => xx,
            "regr_syy" => yy,
            "regr_sxy" => xy,
            "covar_pop" => xy / count,
            "covar_samp" if count > 1.0 => xy / (count - 1.0),
            _ if xx == 0.0 => return Value::Null,
            "regr_slope" => xy / xx,
            "regr_intercept" => (y - x * xy / xx) / count,
            "regr_r2" if yy == 0.0 => 1.0,
            "regr_r2" => xy * xy / (xx * yy),
            "corr" if yy != 0.0 => xy / (xx * yy).sqrt(),
            _ => return Value::Null,
        })
    }
}
