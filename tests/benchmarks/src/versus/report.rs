//! Turns the figures of all blocks into ratios, tables and CSV.
use testkit::bars::Bars;
use testkit::statistics::{Interval, geometric_mean};

use super::figures::{Figure, Figures};
use super::rows::Row;
use super::{OURS, RIVAL};
use crate::table::{Table, median_and_worst};

/// A row with the figures of its pairs of blocks.
pub(super) struct Measured {
    pub(super) row: &'static Row,
    pub(super) pairs: Vec<[Figures; 2]>,
}

impl Measured {
    /// Ours divided by the rival's. Not a positive number if a block had none of it.
    pub(super) fn ratio(&self, figure: Figure) -> Interval {
        let ratios = self.pairs.iter().map(|pair| pair[OURS][&figure] / pair[RIVAL][&figure]);
        geometric_mean(&ratios.collect::<Vec<_>>())
    }

    pub(super) fn bar(&self, figure: Figure) -> Option<f64> {
        self.row.bars.iter().find(|(of, _)| *of == figure).map(|(_, bar)| *bar)
    }

    /// The figures for the summary and the plot.
    pub(super) fn main_figures(&self) -> Vec<Figure> {
        match self.row.bars {
            [] => vec![Figure::Throughput, Figure::P99, Figure::ServerCpu],
            bars => bars.iter().map(|(figure, _)| *figure).collect(),
        }
    }

    pub(super) fn label(&self, figure: Figure) -> String {
        format!("{}: {}", self.row.title, figure.name_and_unit().0)
    }

    pub(super) fn print(&self, names: [&str; 2]) {
        let mut table = table(names);
        for &figure in self.pairs.iter().take(1).flat_map(|pair| pair[OURS].keys()) {
            table.row(self.cells(figure.name_and_unit().0.to_owned(), figure));
        }
        table.print();
    }

    fn cells(&self, label: String, figure: Figure) -> Vec<String> {
        let median = |side: usize| {
            let blocks = self.pairs.iter().map(|pair| pair[side][&figure]);
            rounded(median_and_worst(blocks.collect()).0)
        };
        let Interval { mean, low, high } = self.ratio(figure);
        let interval = low.is_normal().then(|| format!("{} to {}", rounded(low), rounded(high)));
        let bound = if figure.more_is_better() { "at least" } else { "at most" };
        vec![
            label,
            figure.name_and_unit().1.to_owned(),
            median(OURS),
            median(RIVAL),
            if mean.is_normal() { rounded(mean) } else { String::new() },
            interval.unwrap_or_default(),
            self.bar(figure).map(|bar| format!("{bound} {bar}")).unwrap_or_default(),
        ]
    }
}

fn table([ours, rival]: [&str; 2]) -> Table {
    Table::new(&["figure", "unit", ours, rival, "ratio", "95% interval", "bar"])
}

/// At least three significant digits; empty for an unknown figure.
pub(super) fn rounded(number: f64) -> String {
    if !number.is_finite() {
        return String::new();
    }
    let decimals = if number > 0.0 { (2.0 - number.log10().floor()).max(0.0) as usize } else { 0 };
    format!("{number:.decimals$}")
}

/// Prints the main figures of all rows, and returns their bars.
pub(super) fn summary(all: &[Measured], names: [&str; 2]) -> Bars {
    println!("Figures are medians of the blocks, and ratios are geometric means of the pairs.");
    let (mut table, mut bars) = (table(names), Bars::default());
    for measured in all {
        for figure in measured.main_figures() {
            let (label, ratio) = (measured.label(figure), measured.ratio(figure).mean);
            table.row(measured.cells(label.clone(), figure));
            match measured.bar(figure) {
                Some(bar) if figure.more_is_better() => bars.at_least(label, ratio, bar),
                Some(bar) => bars.at_most(label, ratio, bar),
                None => {}
            }
        }
    }
    table.print();
    bars
}

/// One line for each figure of each pair.
pub(super) fn csv(all: &[Measured], names: [&str; 2]) -> String {
    let mut text = format!("row,pair,figure,unit,{}\n", names.join(","));
    for Measured { row, pairs } in all {
        for (number, pair) in (1..).zip(pairs) {
            for figure in pair[OURS].keys() {
                let (name, unit) = figure.name_and_unit();
                let [ours, rival] = pair.each_ref().map(|figures| figures[figure] as f32);
                text += &format!("{},{number},{name},{unit},{ours},{rival}\n", row.name);
            }
        }
    }
    text
}
