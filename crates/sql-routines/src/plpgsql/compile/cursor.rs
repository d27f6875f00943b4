//! Cursor variables, and the arguments of bound cursors.

use std::sync::Arc;

use quorate_sql_parser::plpgsql::{self as syntax, CursorArgument, CursorCall};
use quorate_sql_parser::plpgsql::{Declaration, Fragment, Path};
use quorate_sql_parser::utility::Scroll;
use quorate_sql_types::{Result, Type};

use super::Compiler;
use super::expression::unknown_variable;
use crate::plpgsql::error;
use crate::plpgsql::program::{Command, Instruction, Opening, QuoteKind, Sql};

#[derive(Clone)]
pub(super) struct BoundCursor {
    scroll: Scroll,
    parameters: Vec<usize>,
    query: Arc<Sql>,
}

impl Compiler<'_> {
    /// Returns the slot for the cursor's name.
    pub(super) fn bound_cursor(
        &mut self,
        name: &str,
        scroll: Scroll,
        parameters: Vec<Declaration>,
        query: Fragment,
    ) -> Result<usize> {
        let (outer, code_length) = (self.visible, self.program.code.len());
        self.program.names.add_label(name, &mut self.visible);
        let parameters = parameters.into_iter().map(|parameter| self.declaration(parameter));
        let parameters = parameters.collect::<Result<_>>()?;
        // Only OPEN gives values to the parameters.
        self.program.code.truncate(code_length);
        let query = Arc::new(self.sql(query, QuoteKind::Statement));
        self.visible = outer;
        let slot = self.new_slot(name, Type::REFCURSOR.into());
        self.bound_cursors.insert(slot, BoundCursor { scroll, parameters, query });
        self.emit(Instruction::Clear(slot));
        Ok(slot)
    }

    pub(super) fn cursor_variable(&self, path: &Path) -> Result<usize> {
        let found = self.program.names.find(&path.parts, self.visible, &self.program.slots);
        let slot = found.ok_or_else(|| unknown_variable(path))?.slot;
        let variable = &self.program.slots[slot];
        let message = match variable.declared.ty {
            Type::REFCURSOR => return Ok(slot),
            ty if ty.is_row() => "cursor variable must be a simple variable".into(),
            _ => format!("variable \"{}\" must be of type cursor or refcursor", variable.name),
        };
        Err(error!(DATATYPE_MISMATCH, "{message}").with_position(path.position))
    }

    pub(super) fn open_for(
        &mut self,
        path: &Path,
        scroll: Scroll,
        query: syntax::Command,
    ) -> Result<Opening> {
        let cursor = self.cursor_variable(path)?;
        if self.bound_cursors.contains_key(&cursor) {
            return Err(error!(SYNTAX_ERROR, "a bound cursor cannot be opened for another query"));
        }
        Ok(Opening { cursor, scroll, query: self.command(query) })
    }

    /// Emits the assignments of the arguments. `unbound` is the message for any other cursor.
    pub(super) fn cursor_call(&mut self, call: CursorCall, unbound: &str) -> Result<Opening> {
        let cursor = self.cursor_variable(&call.cursor)?;
        let fault =
            |message: String| error!(SYNTAX_ERROR, "{message}").with_position(call.cursor.position);
        let BoundCursor { scroll, parameters, query } =
            self.bound_cursors.get(&cursor).cloned().ok_or_else(|| fault(unbound.into()))?;
        let values = self.arrange(cursor, &parameters, call.arguments).map_err(fault)?;
        for (slot, value) in parameters.into_iter().zip(values) {
            self.assign_slot(slot, value);
        }
        Ok(Opening { cursor, scroll, query: Command::Static(query) })
    }

    /// Puts the arguments into the order of the parameters.
    fn arrange(
        &self,
        cursor: usize,
        parameters: &[usize],
        arguments: Vec<CursorArgument>,
    ) -> Result<Vec<Fragment>, String> {
        let name_of = |slot: usize| &self.program.slots[slot].name;
        let cursor = format!("cursor \"{}\"", name_of(cursor));
        match (parameters.len(), arguments.len()) {
            (0, 1..) => return Err(format!("{cursor} has no arguments")),
            (1.., 0) => return Err(format!("{cursor} has arguments")),
            (wanted, given) if given > wanted => {
                return Err(format!("too many arguments for {cursor}"));
            }
            _ => {}
        }
        let mut values = Vec::from_iter(parameters.iter().map(|_| None));
        for (mut place, CursorArgument { name, value }) in arguments.into_iter().enumerate() {
            if let Some(name) = name.map(|identifier| identifier.name) {
                let named = quorate_sql_types::work::stepping(parameters)
                    .position(|slot| *name_of(*slot) == name);
                place =
                    named.ok_or_else(|| format!("{cursor} has no argument named \"{name}\""))?;
            }
            if values[place].replace(value).is_some() {
                let parameter = format!("parameter \"{}\"", name_of(parameters[place]));
                return Err(format!("value for {parameter} of {cursor} specified more than once"));
            }
        }
        let values: Option<_> = values.into_iter().collect();
        values.ok_or_else(|| format!("not enough arguments for {cursor}"))
    }
}
