//! The stored forms of routines, casts and triggers. They follow the rules of [`forms`](super::forms).

use serde::{Deserialize, Serialize};

use super::conversion::Stored;
use super::forms::{Deferral, Operation, StoredSql};
use super::macros::{enums, structs};

mod working {
    pub(super) use quorate_sql_types::{CastContext, Volatility};

    pub(super) use crate::*;
}

structs! {
    Routine {
        1 oid: u32 [uint32],
        2 schema: u32 [uint32],
        3 name: String [string],
        4 owner: u32 [uint32],
        5 kind: RoutineKind [message, required],
        6 parameters: Vec<RoutineParameter> [message, repeated],
        7 result: u64 [uint64],
        8 returns_set: bool [bool],
        9 body: RoutineBody [message, required],
        10 volatility: Volatility [message, required],
        11 is_strict: bool [bool],
        12 is_security_definer: bool [bool],
        13 is_leakproof: bool [bool],
        14 parallel: Parallel [message, required],
        15 cost: f32 [float],
        16 rows: f32 [float],
        17 settings: Vec<RoutineSetting> [message, repeated],
    }
    RoutineParameter {
        1 name: String [string],
        2 mode: ParameterMode [message, required],
        3 ty: u64 [uint64],
        4 default: Option<StoredSql> [message, optional],
    }
    RoutineSetting {
        1 name: String [string],
        2 value: String [string],
    }
    RoutineBinding {
        1 name: Vec<String> [string, repeated],
        2 oid: u32 [uint32],
        3 arguments: Vec<String> [string, repeated],
        4 output: String [string],
    }
    UserAggregate {
        1 steps: AggregateSteps [message, required],
        2 moving: Option<AggregateSteps> [message, optional],
        3 inverse: Option<u32> [uint32, optional],
        4 combine: Option<u32> [uint32, optional],
        5 sort_operator: Option<u32> [uint32, optional],
        6 extensions: Vec<String> [string, repeated],
    }
    AggregateSteps {
        1 transition: u32 [uint32],
        2 state: u64 [uint64],
        3 initial: Option<String> [string, optional],
        4 finish: Option<u32> [uint32, optional],
        5 finish_takes_arguments: bool [bool],
        6 finish_access: StateAccess [message, required],
        7 state_bytes: i32 [sint32],
    }
    UserCast {
        1 oid: u32 [uint32],
        2 database: u32 [uint32],
        3 source: u64 [uint64],
        4 target: u64 [uint64],
        5 context: CastContext [message, required],
        6 function: Option<u32> [uint32, optional],
        7 extension: Option<String> [string, optional],
    }
    Trigger {
        1 oid: u32 [uint32],
        2 name: String [string],
        3 function: u32 [uint32],
        4 arguments: Vec<String> [string, repeated],
        5 timing: TriggerTiming [message, required],
        6 level: TriggerLevel [message, required],
        7 operations: Vec<Operation> [message, repeated],
        8 columns: Vec<i32> [sint32, repeated],
        9 condition: Option<StoredSql> [message, optional],
        10 old_table: Option<String> [string, optional],
        11 new_table: Option<String> [string, optional],
        12 constraint: Option<TriggerConstraint> [message, optional],
        13 enabled: u32 [uint32],
    }
    TriggerConstraint {
        1 oid: u32 [uint32],
        2 deferral: Deferral [message, required],
        3 referenced: Option<u32> [uint32, optional],
    }
}

enums! {
    RoutineKind in routine_kind {
        1 Function [message],
        2 Procedure [message],
        3 Aggregate [message],
    }
    RoutineBody in routine_body {
        1 PlPgSql(content: String) [string],
        2 Sql(content: String) [string],
        3 Return(content: StoredSql) [message],
        4 Atomic(content: Statements) [message],
        5 Aggregate(content: UserAggregate) [message],
    }
    ParameterMode in parameter_mode {
        1 In [message],
        2 Out [message],
        3 InOut [message],
        4 Variadic [message],
        5 Table [message],
    }
    Volatility in volatility {
        1 Immutable [message],
        2 Stable [message],
        3 Volatile [message],
    }
    Parallel in parallel {
        1 Unsafe [message],
        2 Restricted [message],
        3 Safe [message],
    }
    StateAccess in state_access {
        1 ReadOnly [message],
        2 Shareable [message],
        3 ReadWrite [message],
    }
    CastContext in cast_context {
        1 Implicit [message],
        2 Assignment [message],
        3 Explicit [message],
    }
    TriggerTiming in trigger_timing {
        1 Before [message],
        2 After [message],
        3 InsteadOf [message],
    }
    TriggerLevel in trigger_level {
        1 Row [message],
        2 Statement [message],
    }
}

/// A variant in protobuf cannot hold a list directly.
#[derive(PartialEq, Serialize, Deserialize, prost::Message)]
struct Statements(#[prost(message, repeated, tag = 1)] Vec<StoredSql>);

impl From<Vec<StoredSql>> for Statements {
    fn from(list: Vec<StoredSql>) -> Self {
        Self(list)
    }
}

impl From<Statements> for Vec<StoredSql> {
    fn from(Statements(list): Statements) -> Self {
        list
    }
}
