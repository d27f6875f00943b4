//! Draws the main ratios in SVG, on a logarithmic scale. Costs are inverted, so that further right
//! is better in every line.

use std::ops::RangeInclusive;
use testkit::statistics::Interval;

use super::figures::Figure;
use super::report::{Measured, rounded};

// Sizes in pixels.
const WIDTH: usize = 940;
const LINE: usize = 24;
const LABELS: f64 = 430.0;
const DOUBLING: f64 = 60.0;
/// Lines above the first ratio.
const HEAD_LINES: usize = 3;
/// The scale, in powers of two. Ratios beyond it are drawn at its end.
const POWERS: RangeInclusive<i32> = -2..=5;

const MET: &str = "#0072b2";
const MISSED: &str = "#d55e00";

fn x(factor: f64) -> f64 {
    let (first, last) = (f64::from(*POWERS.start()), f64::from(*POWERS.end()));
    (LABELS + (factor.log2().clamp(first, last) - first) * DOUBLING).round()
}

fn text(x: f64, y: usize, anchor: &str, words: &str) -> String {
    format!("<text x='{x}' y='{y}' dy='4' text-anchor='{anchor}'>{words}</text>\n")
}

fn stroke(path: &str, colour: &str, width: usize) -> String {
    format!("<path d='{path}' stroke='{colour}' stroke-width='{width}'/>\n")
}

pub(super) fn svg<W>(all: &[Measured<W>], [ours, rival]: [&str; 2]) -> String {
    let (mut lines, mut height) = (String::new(), HEAD_LINES * LINE);
    for measured in all {
        for figure in measured.main_figures() {
            lines += &line(measured, figure, height);
            height += LINE;
        }
    }
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {WIDTH} {height}' \
         font-family='sans-serif' font-size='13'>\n<rect width='100%' height='100%' fill='white'/>\n"
    );
    let title = format!(
        "How many times better {ours} is than {rival}, with 95% intervals. \
         Dotted marks are targets; orange misses its target."
    );
    svg += &text(WIDTH as f64 / 2.0, LINE, "middle", &title);
    for power in POWERS {
        let factor = 2.0_f64.powi(power);
        let path = format!("M{} {}V{}", x(factor), HEAD_LINES * LINE - LINE / 2, height - LINE / 2);
        svg += &text(x(factor), (HEAD_LINES - 1) * LINE, "middle", &factor.to_string());
        svg += &stroke(&path, if power == 0 { "#555" } else { "#ddd" }, 1);
    }
    svg + &lines + "</svg>\n"
}

fn line<W>(measured: &Measured<W>, figure: Figure, y: usize) -> String {
    let factor = |ratio: f64| if figure.more_is_better() { ratio } else { ratio.recip() };
    let Interval { mean, low, high } = measured.ratio(figure);
    let [mean, low, high] = [mean, low, high].map(factor);
    let bar = measured.bar(figure).map(factor);
    let colour = if bar.is_some_and(|bar| mean < bar) { MISSED } else { MET };
    let mut line = text(LABELS - 10.0, y, "end", &measured.label(figure));
    line += &stroke(&format!("M{} {y}H{}", x(1.0), x(mean)), colour, LINE / 2);
    if low.is_normal() {
        line += &stroke(&format!("M{} {y}H{}", x(low), x(high)), "black", 2);
    }
    if let Some(bar) = bar {
        let mark = stroke(&format!("M{} {}v18", x(bar), y - 9), "black", 2);
        line += &format!("<g stroke-dasharray='2'>{mark}</g>\n");
    }
    line + &text(WIDTH as f64 - 30.0, y, "end", &rounded(mean))
}
