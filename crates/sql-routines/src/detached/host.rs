//! What functions and plans get in place of a session.

use std::sync::Arc;
use std::time::Duration;

use quorate_sql_bind::{Reach, compile_guards};
use quorate_sql_catalog::Viewer;
use quorate_sql_exec::{Host, RowBuffer, RowStream, SequenceValues};
use quorate_sql_functions::{
    CatalogFunction, Fact, FunctionContext, SessionFunction, SettingScope,
};
use quorate_sql_plan::RoutineCall;
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_schema::{Pending, Row, Storage, VirtualScan};
use quorate_sql_types::{FormatContext, FormatSettings, Oid, Result, Type, UserTypes, Value};

use super::{Detached, MEMORY_BYTES_MAX, refusal, refused};
use crate::Runtime;

const SESSION: &str = "the state of the session";

impl Detached {
    /// The object that a value of a type such as `regtype` means.
    fn object_behind(&self, ty: Type, oid: Oid) -> Oid {
        let named_type = || self.catalog.type_with_oid(self.present().path.database, oid);
        (ty == Type::REGTYPE).then(named_type).flatten().and_then(Type::definition).unwrap_or(oid)
    }

    fn viewer(&self) -> Viewer<'_> {
        Viewer {
            catalog: &self.catalog,
            path: &self.present().path,
            user: self.owner,
            format: self,
        }
    }
}

impl FormatContext for Detached {
    fn settings(&self) -> &FormatSettings {
        &self.present().format
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        self.check_followed(self.object_behind(ty, oid)).ok()?;
        if let Type::REGCONFIG | Type::REGDICTIONARY = ty {
            self.check_printable(oid).ok()?;
        }
        self.viewer().object_name(ty, oid)
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        if ty == Type::REGCLASS {
            return Err(refusal("a relation"));
        }
        let oid = self.viewer().object_oid(ty, name)?;
        self.check_followed(self.object_behind(ty, oid)).map(|()| oid)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        Some(&*self.catalog)
    }
}

impl FunctionContext for Detached {
    fn fact(&mut self, _: Fact) -> Result<Value> {
        Err(refusal(SESSION))
    }

    fn random(&mut self) -> Result<u64> {
        Err(refusal("random numbers"))
    }

    fn check_domains(&mut self, value: Value, ty: Type) -> Result<Value> {
        compile_guards(ty, Reach::Nested, &self.scope())?.apply(value, self)
    }

    fn setting(&mut self, name: &str) -> Result<String> {
        let value = self.present().get(name).map(String::from);
        value.ok_or_else(|| self.insist(refusal(&format!("the setting \"{name}\""))))
    }

    fn set_setting(&mut self, _: &str, _: Option<&str>, _: SettingScope) -> Result<()> {
        Err(refusal(SESSION))
    }

    fn catalog_function(&mut self, _: CatalogFunction, _: &[Value]) -> Result<Value> {
        Err(refusal("the catalog"))
    }
}

impl Host for Detached {
    fn call_routine<'a>(
        &'a mut self,
        call: &'a Arc<RoutineCall>,
        arguments: Vec<Value>,
        _: &'a mut dyn Storage,
    ) -> Pending<'a, Value> {
        self.call(call, arguments)
    }

    fn routine_rows<'a>(
        &'a mut self,
        call: &'a Arc<RoutineCall>,
        arguments: Vec<Value>,
        _: &'a mut dyn Storage,
    ) -> Pending<'a, RowBuffer> {
        Box::pin(async move {
            self.enter(&call.routine)?;
            let rows = crate::rows(call, arguments, self).await;
            self.calls.pop();
            rows
        })
    }

    fn virtual_rows<'a>(
        &'a mut self,
        _: VirtualScan<'a>,
        _: &'a mut dyn Storage,
    ) -> Pending<'a, Vec<Row>> {
        refused("a relation")
    }

    fn session_function<'a>(
        &'a mut self,
        _: SessionFunction,
        _: &'a [Value],
        _: &'a mut dyn Storage,
    ) -> Pending<'a, Value> {
        refused(SESSION)
    }

    fn open_feed<'a>(&'a mut self, _: &'a [Value]) -> Pending<'a, Box<dyn RowStream>> {
        refused("a feed")
    }

    fn sleep(&mut self, _: Duration) -> Pending<'_, ()> {
        refused("pg_sleep")
    }

    fn clock(&self) -> Duration {
        Duration::ZERO
    }

    fn sequences(&mut self) -> &mut SequenceValues {
        self.insist(refusal("a sequence"));
        &mut self.sequences
    }

    fn work_mem(&self) -> usize {
        MEMORY_BYTES_MAX
    }

    fn share(&self) -> &Share {
        &self.share
    }

    fn should_spill(&self, _: &Reservation) -> bool {
        false
    }
}
