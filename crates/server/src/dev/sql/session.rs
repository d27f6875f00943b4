//! The supervisor's own SQL sessions. It only ever shows their errors, so those are text.

/// A session of the user `postgres`.
pub(in crate::dev) struct Session(#[cfg(feature = "sql")] quorate_sql_client::Connection);

#[derive(Default)]
pub(in crate::dev) struct Answer {
    /// NULL is empty.
    pub(in crate::dev) rows: Vec<Vec<String>>,
    tag: String,
}

impl Answer {
    /// Its values on one line, or else its tag.
    pub(in crate::dev) fn text(&self) -> String {
        if self.rows.is_empty() { self.tag.clone() } else { self.rows.concat().join(", ") }
    }
}

#[cfg(feature = "sql")]
impl Session {
    pub(in crate::dev) async fn open(url: &str) -> Result<Self, String> {
        let mut target =
            url.parse::<quorate_sql_client::Target>().map_err(|error| error.to_string())?;
        target.parameters.insert("application_name".into(), "quorate dev".into());
        quorate_sql_client::Connection::open(&target)
            .await
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// Returns the result of the last statement.
    pub(in crate::dev) async fn run(&mut self, sql: &str) -> Result<Answer, String> {
        let answer = self.0.query(sql).await.map_err(|error| error.to_string())?;
        let rows = answer.rows.into_iter();
        let rows = rows.map(|row| row.into_iter().map(Option::unwrap_or_default).collect());
        Ok(Answer { rows: rows.collect(), tag: answer.tag })
    }
}

#[cfg(not(feature = "sql"))]
impl Session {
    pub(in crate::dev) async fn open(_url: &str) -> Result<Self, String> {
        Ok(Self())
    }

    pub(in crate::dev) async fn run(&mut self, _sql: &str) -> Result<Answer, String> {
        Err(crate::dev::DevError::NoSql.to_string())
    }
}
