//! Golden scripts. A list of nodes is a row of digits, and a list of zones a row of letters.
//!
//! | command | effect |
//! |---|---|
//! | `found ZONES`, `join ZONES` | one node for each letter |
//! | `node N [FLAG...]` | replaces what the survey knows of the node |
//! | `range KEY... [NAME=VALUE...]` | splits at the keys, and describes the ranges that begin there |
//! | `rule [START END] [NAME=VALUE...]` | sets the default rule, or adds one |
//! | `size mib=N`, `level N` | sets the largest size of a range, or the format level |
//! | `plan`, `start`, `settle` | shows the plan; also starts it; runs all plans |
//! | `ranges`, `shares` | shows the cluster |

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use goldenscript::{Argument, Command, Context};
use quorate_range_placement::planner::health;
use quorate_range_placement::{
    Action, NodeNumber, NodeReport, NodeState, Presence, Processors, RangeReport, Rule, RuledSpan,
    Span, Step,
};

use super::model::{MIB, Model};

#[test]
fn the_planner_follows_its_scripts() {
    for script in std::fs::read_dir("tests/placement/planner/scripts").unwrap() {
        goldenscript::run(&mut Model::new(&[""]), script.unwrap().path()).unwrap();
    }
}

#[derive(Default)]
struct Arguments<'a> {
    words: Vec<&'a str>,
    values: BTreeMap<&'a str, &'a str>,
}

impl Arguments<'_> {
    fn number(&self, name: &str) -> Option<u64> {
        self.values.get(name).map(|value| value.parse().unwrap())
    }

    fn list(&self, name: &str) -> Vec<&str> {
        letters(self.values.get(name).unwrap_or(&""))
    }

    fn nodes(&self, name: &str) -> Vec<NodeNumber> {
        self.list(name).iter().map(|digit| NodeNumber(digit.parse().unwrap())).collect()
    }
}

impl goldenscript::Runner for Model {
    type Command = Command;

    fn run(&mut self, line: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut arguments = Arguments::default();
        for argument in &line.args {
            match argument {
                Argument::Positional(word) => arguments.words.push(word),
                Argument::KeyValue(name, value) => drop(arguments.values.insert(name, value)),
                other => panic!("unexpected {other}"),
            }
        }
        let mut lines = Vec::new();
        match line.name.as_str() {
            "found" => *self = Self::new(&letters(arguments.words[0])),
            "join" => letters(arguments.words[0]).into_iter().for_each(|zone| self.join(zone)),
            "node" => self.describe_node(&arguments),
            "range" => arguments.words.iter().for_each(|key| self.describe_range(key, &arguments)),
            "rule" => self.add_rule(&arguments),
            "size" => self.survey.range_bytes_max = arguments.number("mib").unwrap() * MIB,
            "gap" => self.survey.gaps.push(Span::of_key(b"z")),
            "plan" => lines = self.show_plan(),
            "start" => {
                lines = self.show_plan();
                self.survey.steps.extend(self.plan().steps);
            }
            "settle" => lines.push(format!("{} steps", self.settle().len())),
            "ranges" => lines.extend(self.survey.ranges.iter().map(|it| self.show_range(it))),
            "shares" => lines = self.show_shares(),
            other => return Err(format!("unknown command {other}").into()),
        }
        Ok(lines.join("\n"))
    }
}

impl Model {
    fn describe_node(&mut self, arguments: &Arguments<'_>) {
        let node = NodeNumber(arguments.words[0].parse().unwrap());
        let (mut state, mut silence) = (NodeState::Active, None);
        let mut report = NodeReport {
            room_bytes: arguments.number("room").map(|mib| mib * MIB),
            replicas: arguments.number("replicas").unwrap_or(0) as usize,
            processors: arguments.number("idle").map(|idle| Processors {
                own_percent: arguments.number("own").unwrap_or(100 - idle) as u8,
                idle_percent: idle as u8,
                pool: arguments.number("pool").map(|pool| pool as u32),
            }),
            ..NodeReport::default()
        };
        let dead_after_ms = self.survey.policy.settings.dead_after_ms;
        for &flag in &arguments.words[1..] {
            match flag {
                "away" => silence = Some(dead_after_ms - 1),
                "dead" => silence = Some(dead_after_ms),
                "lost" => (state, silence) = (NodeState::Lost, Some(0)),
                "leaving" => state = NodeState::Decommissioning,
                "full" => report.is_disk_full = true,
                "draining" => report.is_draining = true,
                "lagging" => report.is_catching_up = true,
                other => panic!("unknown flag {other}"),
            }
        }
        self.set_state(node, state);
        self.set_presence(node, silence.map_or(Presence::Answers(report), Presence::Silent));
    }

    fn describe_range(&mut self, key: &str, arguments: &Arguments<'_>) {
        let at = self.split(key.to_owned().into());
        if arguments.values.contains_key("on") {
            self.place(at, &arguments.nodes("on"), &arguments.nodes("learner"));
        }
        let range = &mut self.survey.ranges[at];
        range.bytes = arguments.number("mib").unwrap_or(0) * MIB;
        range.requests_per_second = arguments.number("load").unwrap_or(0);
        range.calm_ms = arguments.number("calm_minutes").unwrap_or(0) * 60_000;
        range.usage.main_caller = arguments.nodes("caller").pop();
        range.usage.divided_ms = arguments.number("divided_minutes").unwrap_or(0) * 60_000;
        range.leader = arguments.nodes("leader").pop().or(range.leader);
    }

    fn add_rule(&mut self, arguments: &Arguments<'_>) {
        let rule = Rule {
            replicas: arguments.number("replicas").unwrap_or(3) as usize,
            zones: arguments.list("zones").into_iter().map(str::to_owned).collect(),
            leader_zone: arguments.list("leader").pop().map(str::to_owned),
        };
        let policy = Arc::make_mut(&mut self.survey.policy);
        match arguments.words[..] {
            [start, end] => {
                policy
                    .spans
                    .push(RuledSpan { span: Span::new(start.to_owned(), end.to_owned()), rule });
            }
            _ => policy.default = rule,
        }
    }

    fn show_plan(&self) -> Vec<String> {
        let plan = self.plan();
        let mut lines = Vec::from_iter(plan.steps.iter().map(show_step));
        lines.extend(plan.steps.is_empty().then(|| "no steps".to_owned()));
        lines.extend(plan.obstacles.iter().map(|obstacle| {
            format!(
                "r{}{}: {}",
                obstacle.range,
                show_node(" stays on", obstacle.node),
                obstacle.cause
            )
        }));
        lines.extend(plan.emptied.iter().map(|node| format!("n{node} is empty")));
        lines
    }

    fn show_range(&self, range: &RangeReport) -> String {
        let descriptor = &range.descriptor;
        let nodes = Vec::from_iter(descriptor.nodes().map(|node| {
            let zone = self.survey.roster.node(node).map_or("?", |it| &it.zone);
            format!("{node}{zone}{}", if range.leader == Some(node) { "*" } else { "" })
        }));
        let health = health(&self.survey, range);
        format!("r{} {:?} on {}: {health}", descriptor.id, descriptor.span, nodes.join(" "))
    }

    fn show_shares(&self) -> Vec<String> {
        let leads = |node, range: &RangeReport| u64::from(range.leader == Some(node));
        let rows = [
            ("MiB", self.shares(|_, range| range.bytes / MIB)),
            ("replicas", self.shares(|_, _| 1)),
            ("leaders", self.shares(leads)),
            ("load", self.shares(|node, range| leads(node, range) * range.requests_per_second)),
        ];
        let used = rows.iter().filter(|(_, shares)| shares.values().any(|&share| share > 0));
        used.map(|(name, shares)| format!("{name} {:?}", shares.values())).collect()
    }
}

fn show_step(step: &Step) -> String {
    let action = match &step.action {
        Action::Move { add, remove } => show_node(" adds", *add) + &show_node(" removes", *remove),
        Action::Lead(node) => format!(" is led by n{node}"),
        Action::Split(key) => format!(" splits at {}", key.escape_ascii()),
        Action::Merge(right) => format!(" absorbs r{}", right.id),
    };
    format!("r{}{action}", step.range.id)
}

fn show_node(verb: &str, node: Option<NodeNumber>) -> String {
    node.map(|node| format!("{verb} n{node}")).unwrap_or_default()
}

fn letters(text: &str) -> Vec<&str> {
    (0..text.len()).map(|at| &text[at..=at]).collect()
}
