//! Turns a syntax tree into a [`Program`]. It resolves variables, labels and types, but binds no SQL.

mod control;
mod cursor;
mod declare;
mod expression;
mod statement;

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_bind::{Scope, VariableConflict};
use quorate_sql_functions::FunctionContext;
use quorate_sql_parser::plpgsql::{self as syntax, SqlErrors};
use quorate_sql_parser::with_standard_strings;
use quorate_sql_plan::RoutineCall;
use quorate_sql_types::{Result, SqlError, Type};

pub(super) use self::declare::Lookup;
use self::declare::is_pseudo;
use super::error;
use super::names::{Names, Visible};
use super::program::{Instruction, Location, Program, Step};
use super::trigger::{TRIGGER_FACTS, TriggerSite};

/// The name of a DO block in contexts, and its outermost label.
const INLINE_BLOCK: &str = "inline_code_block";

/// Starts the context of an error in this stage.
const COMPILATION: &str = "compilation of PL/pgSQL function";

/// What to compile.
pub(super) struct Unit<'a> {
    pub(super) text: &'a str,
    /// `None` for DO.
    pub(super) call: Option<&'a RoutineCall>,
    pub(super) trigger: Option<TriggerSite>,
    pub(super) occasion: Occasion,
}

pub(super) enum Occasion {
    /// CREATE only checks the body.
    Create,
    /// With the settings that the body's own options override.
    Run { variable_conflict: String, print_strict_params: bool },
}

impl Occasion {
    /// Code in an index has no session, and gets the defaults.
    pub(super) fn run_in(session: &mut dyn FunctionContext) -> Self {
        let mut setting = |name| session.setting(name).unwrap_or_default();
        Self::Run {
            variable_conflict: setting("plpgsql.variable_conflict"),
            print_strict_params: setting("plpgsql.print_strict_params") == "on",
        }
    }
}

pub(super) struct Compiled {
    pub(super) program: Program,
    /// A report for each variable that hides another.
    pub(super) shadowing: Vec<SqlError>,
}

struct Compiler<'a> {
    unit: &'a Unit<'a>,
    scope: &'a Scope<'a>,
    program: Program,
    shadowing: Vec<SqlError>,
    visible: Visible,
    /// That of the next instructions.
    location: Location,
    /// The blocks and loops around the next instruction, from the outermost.
    enclosing: Vec<control::Enclosing>,
    /// The number of constructs that will be open when the next instruction runs.
    depth: usize,
    bound_cursors: BTreeMap<usize, cursor::BoundCursor>,
}

pub(super) fn compile(unit: &Unit<'_>, scope: &Scope<'_>) -> Result<Compiled> {
    let routine = unit.call.map(|call| &call.routine);
    let name = routine.map_or(INLINE_BLOCK, |routine| &routine.name);
    let title = routine.map(|routine| scope.catalog.format_routine(scope.path, routine));
    let program = Program {
        title: title.unwrap_or_else(|| name.into()),
        code: Vec::new(),
        slots: Vec::new(),
        names: Names::default(),
        outputs: Vec::new(),
        expression_count: 0,
        conflict: VariableConflict::Error,
        prints_strict_parameters: false,
        string_syntax: unit.text.contains('\\').then(|| scope.string_syntax()),
        lookups: Vec::new(),
        trigger: unit.trigger.clone(),
        trigger_facts: Vec::new(),
    };
    let mut compiler = Compiler {
        unit,
        scope,
        program,
        shadowing: Vec::new(),
        visible: Visible::default(),
        location: Location::Unknown,
        enclosing: Vec::new(),
        depth: 0,
        bound_cursors: BTreeMap::new(),
    };
    let Err(mut error) = compiler.body(name) else {
        return Ok(Compiled { program: compiler.program, shadowing: compiler.shadowing });
    };
    let line = match (error.position, compiler.location) {
        (Some(position), _) => {
            error.internal_query = Some(unit.text.into());
            let before = unit.text.chars().take(position.saturating_sub(1) as usize);
            1 + before.filter(|character| *character == '\n').count() as u32
        }
        (_, Location::Statement { line, .. } | Location::Declaration { line }) => line,
        _ => 1,
    };
    Err(error.within(format_args!("{COMPILATION} \"{name}\" near line {line}")))
}

/// If a body in the client's text has failed to compile, makes the error point into that text.
pub fn locate_in_statement(mut error: SqlError, text: &str) -> SqlError {
    let is_direct = |context: &str| context.starts_with(COMPILATION) && !context.contains('\n');
    if error.context.as_deref().is_some_and(is_direct)
        && let (Some(body), Some(position)) = (&error.internal_query, error.position)
        && let Some((before, after)) = text.split_once(body)
        && !after.contains(body)
    {
        error.position = Some(before.chars().count() as u32 + position);
        (error.internal_query, error.context) = (None, None);
    }
    error
}

impl Compiler<'_> {
    fn body(&mut self, name: &str) -> Result<()> {
        let Unit { text, call, occasion, .. } = self.unit;
        self.program.names.add_label(name, &mut self.visible);
        // A parameter with this name is hidden, so the name itself is added last.
        let found = self.new_slot("found", Type::BOOL.into());
        call.map(|call| self.declare_parameters(call)).transpose()?;
        self.program.names.add_variable("found", found, &mut self.visible);

        let was_checked = call.is_some() && matches!(occasion, Occasion::Run { .. });
        let sql_errors = if was_checked { SqlErrors::Deferred } else { SqlErrors::AtOnce };
        let text = with_standard_strings(text, self.scope.string_syntax())?;
        let body = syntax::parse(&text, sql_errors)?;
        if let Occasion::Run { variable_conflict, print_strict_params } = occasion {
            self.program.conflict = match body.variable_conflict.unwrap_or(variable_conflict) {
                "use_variable" => VariableConflict::UseVariable,
                "use_column" => VariableConflict::UseColumn,
                _ => VariableConflict::Error,
            };
            self.program.prints_strict_parameters =
                body.print_strict_params.unwrap_or(*print_strict_params);
        }
        let is_trigger = call.is_some_and(|call| call.result == Type::TRIGGER);
        if is_trigger {
            self.declare_trigger_variables(&body.words);
        }
        self.statement(body.block)?;

        self.location = Location::Unknown;
        let noun = if is_trigger { "trigger procedure" } else { "function" };
        self.emit(match self.refusal_of_return_value() {
            Some(_) => Instruction::Return(None),
            None => Instruction::Fail(error!(
                FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                "control reached end of {noun} without RETURN"
            )),
        });
        Ok(())
    }

    fn declare_parameters(&mut self, call: &RoutineCall) -> Result<()> {
        let RoutineCall { routine, result, .. } = call;
        if *result == Type::TRIGGER && !routine.parameters.is_empty() {
            let message = "a trigger function cannot declare parameters";
            return Err(error!(INVALID_FUNCTION_DEFINITION, "{message}")
                .with_hint("Read the trigger's arguments from TG_NARGS and TG_ARGV."));
        }
        if is_pseudo(*result) && !matches!(*result, Type::VOID | Type::TRIGGER) {
            let message = format!("PL/pgSQL functions cannot return type {result}");
            return Err(error!(FEATURE_NOT_SUPPORTED, "{message}"));
        }
        for ((parameter, &ty), number) in routine.parameters.iter().zip(&call.parameters).zip(1..) {
            if is_pseudo(ty) {
                let message = format!("PL/pgSQL functions cannot accept type {ty}");
                return Err(error!(FEATURE_NOT_SUPPORTED, "{message}"));
            }
            let slot = self.declare(&format!("${number}"), self.with_call_collation(ty.into()));
            self.program.outputs.extend(parameter.mode.is_output().then_some(slot));
            let name = &parameter.name;
            if self.program.names.is_local(name, self.visible) {
                let message = format!("parameter name \"{name}\" used more than once");
                return Err(error!(INVALID_FUNCTION_DEFINITION, "{message}"));
            }
            if !name.is_empty() {
                self.program.slots[slot].name.clone_from(name);
                self.program.names.add_variable(name, slot, &mut self.visible);
            }
        }
        if routine.result.is_polymorphic() && self.program.outputs.is_empty() {
            self.declare("$0", self.with_call_collation((*result).into()));
        }
        Ok(())
    }

    fn declare_trigger_variables(&mut self, words: &BTreeSet<String>) {
        self.declare("new", Type::RECORD.into());
        self.declare("old", Type::RECORD.into());
        for fact in TRIGGER_FACTS.iter().filter(|fact| words.contains(fact.name)) {
            self.declare(fact.name, fact.ty.into());
            self.program.trigger_facts.push(fact);
        }
    }

    /// Returns the instruction's place.
    fn emit(&mut self, instruction: Instruction) -> usize {
        self.program.code.push(Step { instruction, location: self.location });
        self.program.code.len() - 1
    }
}
