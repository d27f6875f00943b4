//! The functions and views for replication slots.

use quorate_sql_catalog::{Sink, UserAccess, emit, fill};
use quorate_sql_functions::SlotAction;
use quorate_sql_replication::{PLUGIN, check_plugin, restart_position};
use quorate_sql_schema::{Catalog, Message, Row, Storage};
use quorate_sql_store::{Lsn, SessionReport, SlotOptions, SlotProgress, Slots, Store};
use quorate_sql_types::{Interval, Oid, Result, SqlError, SqlState, Timestamp, Type, Value};

use crate::views::may_watch;

pub(crate) fn require_replication(user: Oid, catalog: &Catalog) -> Result<()> {
    if catalog.role(user).is_some_and(|role| role.is_superuser || role.can_replicate) {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        "permission denied to use replication slots",
    )
    .with_detail("The current user needs REPLICATION."))
}

/// The caller has checked the user's right.
pub(crate) async fn change_slot(
    slots: &mut Slots,
    action: SlotAction,
    arguments: &[Value],
) -> Result<Value> {
    let flag = |place: usize| arguments.get(place).and_then(Value::as_bool) == Some(true);
    let position = match (action, arguments) {
        (SlotAction::Drop, [Value::Text(name)]) => {
            return slots.remove(name).await.map(|()| Value::void());
        }
        (SlotAction::Advance, [Value::Text(name), Value::Lsn(target)]) => {
            advance_slot(slots, name, Lsn(*target)).await?
        }
        (SlotAction::Create, [Value::Text(name), Value::Text(plugin), ..]) => {
            check_plugin(plugin)?;
            let options =
                SlotOptions { is_temporary: flag(2), two_phase: flag(3), failover: flag(4) };
            slots.create(name, options).await?.progress.confirmed
        }
        _ => return Err(SqlError::internal(format!("the arguments do not fit {action:?}"))),
    };
    Ok(Value::record([Type::NAME, Type::PG_LSN], vec![arguments[0].clone(), value(position)]))
}

/// The argument `flush` changes nothing, because every commit is durable.
pub(crate) async fn emit_message(
    database: Oid,
    arguments: &[Value],
    storage: &mut dyn Storage,
) -> Result<Value> {
    let misfit = || SqlError::internal("the arguments do not fit pg_logical_emit_message");
    let [Value::Bool(is_transactional), Value::Text(prefix), content, ..] = arguments else {
        return Err(misfit());
    };
    let content = match content {
        Value::Bytea(bytes) => bytes.to_vec(),
        text => text.as_str().ok_or_else(misfit)?.into(),
    };
    let message = Message {
        database,
        is_transactional: *is_transactional,
        prefix: prefix.to_string(),
        content,
    };
    storage.emit_message(message).await.map(Value::Lsn)
}

async fn advance_slot(slots: &Slots, name: &str, target: Lsn) -> Result<Lsn> {
    let mut slot = slots.acquire(name).await?;
    let confirmed = slot.progress().confirmed;
    if target < confirmed {
        let message =
            format!("cannot advance replication slot to {target}, minimum is {confirmed}");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let target = target.min(slots.current_position().await?);
    slot.advance(SlotProgress::at(target));
    slot.save().await.map(|()| target)
}

pub(crate) async fn slot_rows(
    store: &Store,
    catalog: &Catalog,
    mut out: Sink<'_>,
) -> Result<Vec<Row>> {
    for slot in store.slots().await? {
        let used = Timestamp::from_unix_micros(slot.used_ms.cast_signed() * 1000);
        let restart = value(restart_position(slot.progress.confirmed));
        match slot.loss {
            Some(_) => fill!(out, wal_status = "lost", invalidation_reason = "wal_removed"),
            None => fill!(out, wal_status = "reserved", restart_lsn = restart),
        }
        emit!(
            out,
            slot_name = &slot.name,
            plugin = PLUGIN,
            slot_type = "logical",
            datoid = slot.database,
            database = catalog.database(slot.database).map(|database| &database.name),
            temporary = slot.options.is_temporary,
            active = slot.user().is_some(),
            active_pid = slot.user(),
            confirmed_flush_lsn = value(slot.progress.confirmed),
            two_phase = slot.options.two_phase,
            inactive_since = slot.user().is_none().then_some(Value::TimestampTz(used)),
            conflicting = false,
            failover = slot.options.failover,
            synced = false,
        );
    }
    Ok(out.finish())
}

pub(crate) fn stream_rows(
    sessions: &[SessionReport],
    now: Lsn,
    access: UserAccess<'_>,
    mut out: Sink<'_>,
) -> Vec<Row> {
    for session in sessions {
        let activity = &session.activity;
        let Some(stream) = activity.stream else { continue };
        if may_watch(access, session.user) {
            let reply = stream.reply.unwrap_or_default();
            fill!(
                out,
                client_addr = activity.client.map(|client| Value::Inet(client.ip().into())),
                client_port = activity.client.map(|client| i64::from(client.port())),
                backend_start = Value::TimestampTz(Timestamp(activity.started)),
                state = if stream.is_catching_up { "catchup" } else { "streaming" },
                sent_lsn = value(stream.sent),
                write_lsn = value(reply.written),
                flush_lsn = value(reply.flushed),
                replay_lsn = value(reply.applied),
                write_lag = lag(reply.written, now),
                flush_lag = lag(reply.flushed, now),
                replay_lag = lag(reply.applied, now),
                sync_priority = 0,
                sync_state = "async",
                // A consumer can send a number that is no valid time.
                reply_time = stream
                    .reply
                    .and_then(|reply| Timestamp(reply.time).shift(0).ok())
                    .map(Value::TimestampTz),
            );
        }
        emit!(
            out,
            pid = session.process_id,
            usesysid = session.user,
            usename = access.catalog().role(session.user).map(|role| &role.name),
            application_name = &activity.application,
        );
    }
    out.finish()
}

fn value(position: Lsn) -> Value {
    if position.0 == 0 { Value::Null } else { Value::Lsn(position.0) }
}

fn lag(position: Lsn, now: Lsn) -> Option<Value> {
    let ms = now.timestamp().unix_ms().saturating_sub(position.timestamp().unix_ms());
    (position.0 != 0)
        .then(|| Interval { micros: ms.cast_signed() * 1000, ..Interval::default() }.into())
}
