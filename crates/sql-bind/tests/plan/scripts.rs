//! `table NAME "COLUMNS" [key="…"] [index="…"] [unique="…"] rows=N` defines a table. Any other
//! command is a statement. It prints its plan, and the plan without row counts if that differs.

use std::error::Error;

use goldenscript::Argument::{KeyValue, Positional};
use goldenscript::{Command, Context, Runner};
use quorate_sql_schema::{IndexKind, Object, Statistics};

use crate::fixture::Fixture;

struct Planning {
    counted: Fixture,
    uncounted: Fixture,
}

impl Runner for Planning {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let ("table", [Positional(name), Positional(columns), options @ ..]) =
            (command.name.as_str(), &command.args[..])
        else {
            let (counted, uncounted) =
                (self.counted.explain(&command.name)?, self.uncounted.explain(&command.name)?);
            return Ok(if counted == uncounted {
                counted
            } else {
                format!("{counted}\nWithout row counts:\n{uncounted}")
            });
        };
        let (mut indexes, mut rows) = (Vec::new(), 0);
        for option in options {
            let KeyValue(key, value) = option else { return Err("expected key=value".into()) };
            match key.as_str() {
                "key" => indexes.push((IndexKind::Primary, value.as_str())),
                "unique" => indexes.push((IndexKind::Unique, value.as_str())),
                "index" => indexes.push((IndexKind::Plain, value.as_str())),
                _ => rows = value.parse()?,
            }
        }
        self.uncounted.add_table(name, columns, &indexes);
        let storage = self.counted.add_table(name, columns, &indexes);
        self.counted.catalog.put(Object::Statistics(Statistics {
            storage,
            rows,
            analyses: 1,
            sampling: None,
        }));
        Ok(String::new())
    }
}

#[test]
fn statements_get_their_plans() {
    for script in std::fs::read_dir("tests/plan/scripts").unwrap() {
        let mut planning = Planning { counted: Fixture::new(), uncounted: Fixture::new() };
        goldenscript::run(&mut planning, script.unwrap().path()).unwrap();
    }
}
