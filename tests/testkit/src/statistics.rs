//! Confidence intervals.

/// A mean with its 95% confidence interval.
pub struct Interval {
    /// The mean.
    pub mean: f64,
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

/// Such as `0.52 (0.45 to 0.61)`, or only the mean if there is no interval.
impl std::fmt::Display for Interval {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self { mean, low, high }, decimals) = (self, f.precision().unwrap_or(2));
        write!(f, "{mean:.decimals$}")?;
        if low.is_nan() { Ok(()) } else { write!(f, " ({low:.decimals$} to {high:.decimals$})") }
    }
}

/// Quantiles of Student's t distribution at 97.5%, for 1, 2, ... degrees of freedom.
const T_975: [f64; 30] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160,
    2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086, 2.080, 2.074, 2.069, 2.064, 2.060, 2.056,
    2.052, 2.048, 2.045, 2.042,
];

/// The geometric mean of ratios, so that a half and a double cancel out, with the interval of a
/// paired t test. There is no interval for fewer than two ratios.
pub fn geometric_mean(ratios: &[f64]) -> Interval {
    let count = ratios.len() as f64;
    let logarithms: Vec<f64> = ratios.iter().map(|ratio| ratio.ln()).collect();
    let mean = logarithms.iter().sum::<f64>() / count;
    let squares: f64 = logarithms.iter().map(|value| (value - mean).powi(2)).sum();
    let freedom = ratios.len().saturating_sub(1);
    let error = (squares / freedom as f64 / count).sqrt();
    // Beyond the table, the quantile hardly changes.
    let t = freedom.checked_sub(1).map_or(f64::NAN, |index| T_975[index.min(T_975.len() - 1)]);
    let around = |deviation: f64| (mean + deviation).exp();
    Interval { mean: mean.exp(), low: around(-t * error), high: around(t * error) }
}
