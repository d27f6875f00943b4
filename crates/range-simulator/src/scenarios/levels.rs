//! Mixed programs, and the rise of the format level.

use quorate_range_placement::FormatLevel;

use super::*;
use crate::world::Program;

/// Long enough for a rise that nothing prevents.
const RISE: Micros = 2000 * MS;

pub(super) fn with_old_program(mut settings: Settings) -> Settings {
    settings.cluster.release = Program::Old.release();
    settings
}

impl Scene {
    fn restart_as(&mut self, nodes: &[NodeNumber], program: Program) -> Checked {
        for &node in nodes {
            assert!(self.replace_program(node, program, 0));
            self.start(node)?;
        }
        Ok(())
    }

    fn stays_because(&mut self, remedy: &str) -> Checked {
        self.run_for(RISE)?;
        let result =
            self.call(N1, async |client| client.node.require_level(FormatLevel::TWO).await)?;
        assert_eq!(result.unwrap_err().remedy(), remedy);
        Ok(())
    }

    /// Upgrades three nodes, and runs until none can go back. Node 1 leads the system range.
    pub(super) fn prepare_rise(&mut self) -> Checked {
        self.restart_as(&[N1, N2], Program::New)?;
        self.lead(SYSTEM, N1)?;
        self.restart_as(&[N3], Program::New)?;
        self.run_until("all nodes require the new level", 1, |world| {
            world.running().all(|node| node.required_level() == FormatLevel::LATEST)
        })
    }
}

#[test]
fn an_old_a_holding_or_a_silent_node_keeps_the_way_back_open() -> Checked {
    let (mut scene, _) = Scene::halves(with_old_program(large_log(3)), 0)?;
    scene.restart_as(&[N1, N2], Program::New)?;
    scene.stays_because("upgrade node 3 (node-3:1) to 0.5.0")?;
    scene.restart_as(&[N3], Program::Holding)?;
    scene.stays_because("remove --hold-format-level from node 3 (node-3:1)")?;
    scene.replace_program(N3, Program::New, LONG);
    scene.stays_because("start or decommission node 3 (node-3:1)")?;
    scene.restart_as(&[N1, N2, N3], Program::Old)?;
    scene.prepare_rise()?;
    assert!(!scene.replace_program(N2, Program::Old, 0));
    scene.finish()
}

#[test]
fn a_replica_that_misses_the_switch_gets_it_with_a_snapshot() -> Checked {
    let (mut scene, _) = Scene::halves(with_old_program(small_log()), 0)?;
    scene.prepare_rise()?;
    scene.stall(N3, quorate_range_cluster::Lane::Log, LONG);
    scene.run_until("the level rises", 1, |world| world.roster().level == FormatLevel::LATEST)?;
    scene.kill(N3);
    scene.run_until("all ranges switch", 10, |world| !world.is_rising())?;
    scene.churn()?;
    scene.finish()?;
    assert!(scene.status(N3).host.snapshots > 0);
    Ok(())
}

/// The lost nodes may have raised the level, so the survivor must not admit the old program.
#[test]
fn a_recovery_completes_a_rise_that_may_have_happened() -> Checked {
    let mut scene = Scene::with(with_old_program(large_log(3)), 0)?;
    scene.prepare_rise()?;
    scene.lose(&[N1, N2])?;
    scene.restart_as(&[N3], Program::Holding)?;
    assert_eq!(scene.roster().level, FormatLevel::ONE);
    scene.force_recovery()?;
    assert_eq!(scene.roster().level, FormatLevel::LATEST);
    scene.finish()
}
