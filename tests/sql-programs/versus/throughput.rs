//! The throughput and the processor time of the workloads on both sides.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use sql_tests::cluster::{connect, rows};
use sql_tests::programs::{command, output};
use testkit::bars::Bars;
use testkit::processor::{SINGLE_THREAD_PERCENT_MAX, Usage};

use crate::Options;
use crate::pairs::Pairs;
use crate::side::Side;
use crate::workload::{Done, Workload};

struct Block {
    done: Done,
    used: Usage,
}

pub(crate) async fn compare(
    sides: &[Side; 2],
    workloads: &[Workload],
    options: &Options,
    bars: &mut Bars,
) {
    println!("\nEach cell with two figures has Quorate, then PostgreSQL.\n");
    println!(
        "| workload | a second | ratio, with its 95% interval | mean latency, ms | processor time, µs \
         | Quorate's busiest single thread, % | ESTIMATE for 8 cores each, a second | estimated ratio |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    let (mut prepared, mut threads) = (BTreeSet::new(), String::new());
    for &workload in workloads {
        let preparations = sides.iter().filter_map(|side| {
            let line = workload.preparation(side.ports[0], options)?;
            prepared.insert(line.clone()).then_some(async move {
                output(command(&line)).await;
                rows(&mut connect(side.ports[0]).await, "ANALYZE").await;
                side.rest().await;
            })
        });
        join_all(preparations).await;
        let block = async |index: usize| {
            let (done, used) =
                sides[index].measure(workload.run(sides[index].ports, options)).await;
            Block { done, used }
        };
        let blocks = Pairs::take(options.pairs, block).await;
        report(workload, &blocks, options, bars);
        threads.extend(blocks.0[0].last().map(|block| format!("\n{workload:?}: {}", block.used)));
        workload.check(sides[0].ports[0], options).await;
    }
    println!("\nThe threads of a node in the last block:{threads}");
}

fn report(workload: Workload, blocks: &Pairs<Block>, options: &Options, bars: &mut Bars) {
    let ratio = blocks.ratio(|block| block.done.per_second);
    let [single_percent, _] = blocks.means(|block| block.used.single_thread_percent());
    let estimate = |block: &Block| block.used.rate_on_eight_cores(block.done.count);
    // No client pauses, so Little's law gives the latency.
    let under_way = f64::from(workload.under_way(options));
    println!(
        "| {workload:?} | {} | {ratio:.2} | {} | {} | {single_percent:.1} | {} | {:.2} |",
        blocks.cell(0, |block| block.done.per_second),
        blocks.cell(1, |block| 1e3 * under_way / block.done.per_second),
        blocks.cell(2, |block| block.used.total().as_micros() as f64 / block.done.count),
        blocks.cell(0, estimate),
        blocks.ratio(estimate).mean,
    );
    bars.at_least(format!("{workload:?}: throughput"), ratio.mean, workload.ratio_min());
    if matches!(workload, Workload::Select | Workload::Aggregate) {
        let label = format!("{workload:?}: busiest single thread, %");
        bars.at_most(label, single_percent, SINGLE_THREAD_PERCENT_MAX);
    }
}
