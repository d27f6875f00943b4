//! A session on a database node, which sends the same messages as libpq.

use anyhow::{Context, Result, ensure};
use quorate_sql_client::messages::copy::{CopyData, CopyDone};
use quorate_sql_client::messages::extendedquery::{Bind, Describe, Execute, Parse, Sync};
use quorate_sql_client::messages::simplequery::Query;
use quorate_sql_client::{Answer, Backend, Connection, Frontend, Target};

use crate::rig::Rig;

/// A piece of this size arrives whole, so the node reads the same pieces in every run.
const COPY_PIECE_BYTES: usize = 16 * 1024;

pub(super) struct Session {
    connection: Connection,
    /// A statement's position is its name.
    prepared: Vec<&'static str>,
}

impl Session {
    pub(super) async fn open(rig: &Rig<'_>, address: &str) -> Result<Self> {
        let target = Target::parse(&format!("postgres://postgres@{address}/postgres"), |_| None)?;
        let connection = rig.complete(Connection::open(&target)).await??;
        Ok(Self { connection, prepared: Vec::new() })
    }

    pub(super) async fn query(&mut self, rig: &Rig<'_>, sql: &str) -> Result<Answer> {
        rig.complete(self.connection.query(sql)).await?.with_context(|| sql.to_owned())
    }

    /// Runs a prepared statement, which must end with this command tag.
    pub(super) async fn execute(
        &mut self,
        rig: &Rig<'_>,
        sql: &'static str,
        values: &[u32],
        tag: &str,
    ) -> Result<Answer> {
        let position = self.prepared.iter().position(|known| *known == sql);
        let name = Some(format!("s{}", position.unwrap_or(self.prepared.len())));
        if position.is_none() {
            self.prepared.push(sql);
            self.connection.send(&Frontend::Parse(Parse::new(
                name.clone(),
                sql.into(),
                Vec::new(),
            )))?;
        }
        let values = values.iter().map(|value| Some(value.to_string().into())).collect();
        for message in [
            Frontend::Bind(Bind::new(None, name, Vec::new(), values, Vec::new())),
            Frontend::Describe(Describe::new(b'P', None)),
            Frontend::Execute(Execute::new(None, 0)),
            Frontend::Sync(Sync::new()),
        ] {
            self.connection.send(&message)?;
        }
        let answer = rig.complete(self.connection.answer()).await?.context(sql)?;
        ensure!(answer.tag == tag, "`{sql}` answered {} instead of {tag}", answer.tag);
        Ok(answer)
    }

    pub(super) async fn copy(&mut self, rig: &Rig<'_>, sql: &str, data: &str) -> Result<Answer> {
        self.connection.send(&Frontend::Query(Query::new(sql.into())))?;
        let answer = rig.complete(self.connection.receive()).await??;
        ensure!(matches!(answer, Backend::CopyInResponse(_)), "`{sql}` answered {answer:?}");
        for piece in data.as_bytes().chunks(COPY_PIECE_BYTES) {
            self.connection.send(&Frontend::CopyData(CopyData::new(piece.to_vec().into())))?;
            rig.complete(self.connection.flush()).await??;
        }
        self.connection.send(&Frontend::CopyDone(CopyDone::new()))?;
        Ok(rig.complete(self.connection.answer()).await??)
    }
}
