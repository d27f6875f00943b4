//! Takes the samples of each case, and prints its counts.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use crate::case::{Build, CASES, Case, System};
use crate::counts::{Counts, Unit, rounded};
use crate::loads::{Client, Database, Library, Store};
use crate::options::Programs;
use crate::profile::Profile;
use crate::ratchet::Measured;
use crate::record::Key;
use crate::rig::Rig;

/// Of these samples, the lowest count has met no warming up, and the least periodic work.
const SAMPLES: usize = 4;

/// The counts of all runs.
pub(crate) struct Results(BTreeMap<Key, Vec<f64>>);

impl Results {
    /// Lists every expected count, so that a missing one gets a verdict too.
    pub(crate) fn new(build: Build, cases: &[Case]) -> Self {
        let keys = cases.iter().flat_map(|&case| build.units().map(move |unit| Key { case, unit }));
        Self(keys.map(|key| (key, Vec::new())).collect())
    }

    pub(crate) fn counts(&self) -> impl Iterator<Item = Measured> {
        self.0.iter().map(|(key, runs)| Measured::new(*key, runs.clone()))
    }
}

/// What all operations of one sample have cost.
struct Totals {
    counts: Counts,
    /// `None` without callgrind.
    profile: Option<Profile>,
}

/// Measures the selected cases once, on new servers.
pub(crate) async fn run(
    programs: &Programs,
    selected: &[Case],
    results: &mut Results,
) -> Result<()> {
    let heading = String::from_iter(programs.build.units().map(|unit| format!("{unit:>14}")));
    println!("{:14}{heading}", "");
    for group in CASES.chunk_by(|left, right| left.system() == right.system()) {
        // A case depends on the data that earlier ones have left, so those run in any case.
        let Some(last) = group.iter().rposition(|case| selected.contains(case)) else { continue };
        let mut rig = Rig::new(programs)?;
        let series = Series { cases: &group[..=last], selected, results };
        let outcome = series.start(&mut rig).await;
        outcome.inspect_err(|_| rig.print_logs())?;
    }
    Ok(())
}

/// Cases that share their servers.
struct Series<'a> {
    cases: &'a [Case],
    selected: &'a [Case],
    results: &'a mut Results,
}

impl Series<'_> {
    async fn start(self, rig: &mut Rig<'_>) -> Result<()> {
        match self.cases[0].system() {
            System::Database { nodes } => self.run(Database::start(rig, nodes).await?, rig).await,
            System::Store => self.run(Store::start(rig).await?, rig).await,
            System::Library => self.run(Library::start(rig).await?, rig).await,
        }
    }

    async fn run(mut self, mut client: impl Client, rig: &Rig<'_>) -> Result<()> {
        for &case in self.cases {
            client.prepare(rig, case).await.context(case)?;
            let mut samples = Vec::new();
            for _ in 0..SAMPLES {
                samples.push(take_sample(&mut client, rig, case).await.context(case)?);
            }
            if self.selected.contains(&case) {
                self.report(case, rig.programs.build, &samples);
            }
        }
        Ok(())
    }

    fn report(&mut self, case: Case, build: Build, samples: &[Totals]) {
        let sample = case.sample(build);
        let divisor = f64::from(sample.operations * sample.rows);
        print!("{case:14}");
        for unit in build.units() {
            let totals = samples.iter().map(|totals| totals.counts[&unit]);
            let count = totals.fold(f64::INFINITY, f64::min) / divisor;
            print!("{:14}", rounded(count));
            self.results.0.entry(Key { case, unit }).or_default().push(count);
        }
        println!();
        let profiles = samples.iter().filter_map(|totals| totals.profile.as_ref());
        if let Some(profile) = profiles.min_by_key(|profile| profile.instructions()) {
            println!("    {}", profile.bill(divisor));
        }
    }
}

async fn take_sample(client: &mut impl Client, rig: &Rig<'_>, case: Case) -> Result<Totals> {
    let sample = case.sample(rig.programs.build);
    // Serving the metrics takes instructions and allocations, so they are read outside the profile.
    let before = client.counters(rig).await?;
    rig.begin_sample().await?;
    for _ in 0..sample.operations {
        client.operate(rig, case).await?;
        rig.pass(sample.pause)?;
    }
    let profile = rig.take_profile().await?;
    let mut counts = match &profile {
        Some(profile) => Counts::from([
            (Unit::Instructions, profile.instructions() as f64),
            (Unit::Allocations, profile.allocations as f64),
        ]),
        None => Counts::from([(Unit::Allocations, rig.allocations() as f64)]),
    };
    counts.insert(Unit::Syncs, rig.syncs() as f64);
    let after = client.counters(rig).await?;
    counts.extend(after.into_iter().map(|(unit, count)| (unit, count - before[&unit])));
    Ok(Totals { counts, profile })
}
