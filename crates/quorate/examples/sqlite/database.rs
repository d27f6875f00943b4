//! An SQLite database as a replicated state. A command is one statement.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorate::{Batch, Flush, Record, Snapshot, StoredMachine};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::{Connection, ErrorCode, OpenFlags};

const FILE: &str = "data.db";
const EXPORT: &str = "export.db";
const RECORDS: &str = "raft_records";
/// Functions whose results depend only on their arguments. Clocks and `random` would differ between members.
const FUNCTIONS: &str = "abs avg coalesce count format glob hex ifnull iif instr length like lower max \
                         min nullif printf replace round substr sum trim unhex upper zeroblob";
/// The authorizer does not see these. `OR ROLLBACK` would undo the other commands of a batch, a default can
/// read the clock, and a sequence ends with the error of a full disk.
const REFUSED_WORDS: [&str; 3] = ["ROLLBACK", "DEFAULT", "AUTOINCREMENT"];

pub(crate) struct Database {
    connection: Connection,
    directory: PathBuf,
    guard: Arc<Guard>,
}

#[derive(Default)]
struct Guard {
    /// Whether the present statement is a user's.
    is_on: AtomicBool,
    /// Whether it has written the greatest key. After that one, SQLite chooses keys at random.
    has_last_key: AtomicBool,
}

impl Database {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        // A killed export leaves it.
        let _ = fs::remove_file(directory.join(EXPORT));
        let mut connection = Connection::open(directory.join(FILE)).map_err(failure)?;
        // With these settings, a commit is atomic, but does not sync. A deferred foreign key would fail the
        // commit of a whole batch.
        let set_up = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA foreign_keys = OFF;
                      CREATE TABLE IF NOT EXISTS raft_records (key INTEGER PRIMARY KEY, value BLOB)";
        connection.execute_batch(set_up).map_err(failure)?;
        let guard = Arc::new(Guard::default());
        let (for_actions, for_rows) = (Arc::clone(&guard), Arc::clone(&guard));
        let authorize = move |context: AuthContext<'_>| {
            let is_allowed = !for_actions.is_on.load(Relaxed) || is_safe(context);
            if is_allowed { Authorization::Allow } else { Authorization::Deny }
        };
        connection.authorizer(Some(authorize)).map_err(failure)?;
        let watch = move |_, _: &str, _: &str, key| {
            for_rows.has_last_key.fetch_or(key == i64::MAX, Relaxed);
        };
        connection.update_hook(Some(watch)).map_err(failure)?;
        Ok(Self { connection, directory: directory.to_owned(), guard })
    }

    /// A connection that keeps seeing the present state, while later commands are applied.
    pub(crate) fn view(&self) -> rusqlite::Result<Connection> {
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY;
        let view = Connection::open_with_flags(self.directory.join(FILE), flags)?;
        view.execute_batch("BEGIN")?;
        // A transaction chooses its snapshot with its first read.
        view.query_row("SELECT count(*) FROM sqlite_schema", [], |_| Ok(()))?;
        Ok(view)
    }

    /// The outer error is this member's. The inner one is the statement's, and the same on all members.
    fn execute(&self, statement: &str) -> io::Result<Result<u64, String>> {
        let words = statement.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
        if let Some(word) =
            words.map(str::to_uppercase).find(|word| REFUSED_WORDS.contains(&&**word))
        {
            return Ok(Err(format!("a statement must not have the word {word}")));
        }
        let before = self.connection.total_changes();
        self.connection.execute_batch("SAVEPOINT statement").map_err(failure)?;
        self.guard.is_on.store(true, Relaxed);
        let result = self.connection.execute(statement, []);
        self.guard.is_on.store(false, Relaxed);
        let result = match result {
            Err(error) if !is_fault_of_statement(&error) => return Err(failure(error)),
            _ if self.guard.has_last_key.swap(false, Relaxed) => {
                Err("the key is too large".to_owned())
            }
            Err(error) => Err(error.to_string()),
            Ok(_) => Ok(self.connection.total_changes() - before),
        };
        let end = if result.is_ok() {
            "RELEASE statement"
        } else {
            "ROLLBACK TO statement; RELEASE statement"
        };
        self.connection.execute_batch(end).map_err(failure)?;
        Ok(result)
    }
}

impl StoredMachine for Database {
    type Command = String;
    /// The number of changed rows.
    type Response = Result<u64, String>;

    fn apply(&mut self, batch: Batch<'_, Self>) -> io::Result<()> {
        let transaction = self.connection.unchecked_transaction().map_err(failure)?;
        for Record { key, value } in batch.run(|_position, statement| self.execute(&statement))? {
            let store = "INSERT OR REPLACE INTO raft_records VALUES (?, ?)";
            transaction.execute(store, (key, value)).map_err(failure)?;
        }
        transaction.commit().map_err(failure)
    }

    fn records(&self) -> io::Result<Vec<Record>> {
        let mut all =
            self.connection.prepare("SELECT key, value FROM raft_records").map_err(failure)?;
        let rows = all.query_map([], |row| Ok(Record { key: row.get(0)?, value: row.get(1)? }));
        rows.and_then(Iterator::collect).map_err(failure)
    }

    fn flush(&mut self) -> io::Result<Flush> {
        // Each commit is in this file, until a checkpoint has synced it into the database.
        let log = File::open(self.directory.join(format!("{FILE}-wal")))?;
        Ok(Flush::new(move || log.sync_all()))
    }

    fn export(&self) -> io::Result<Snapshot> {
        let (view, path) = (self.view().map_err(failure)?, self.directory.join(EXPORT));
        Ok(Snapshot::new(move |output| {
            let copy = File::create(&path).and_then(|_| back_up(&view, &path));
            drop(view);
            let opened = copy.and_then(|()| File::open(&path));
            fs::remove_file(&path)?;
            io::copy(&mut opened?, output).map(drop)
        }))
    }

    fn import(&mut self, input: &mut dyn Read) -> io::Result<()> {
        // Closes the empty database, which removes its log.
        self.connection = Connection::open_in_memory().map_err(failure)?;
        let mut file = File::create(self.directory.join(FILE))?;
        io::copy(input, &mut file)?;
        file.sync_all()?;
        drop(file);
        *self = Self::open(&self.directory)?;
        Ok(())
    }
}

fn back_up(view: &Connection, path: &Path) -> io::Result<()> {
    let mut copy = Connection::open(path).map_err(failure)?;
    copy.execute_batch("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF").map_err(failure)?;
    match Backup::new(view, &mut copy).and_then(|backup| backup.step(-1)).map_err(failure)? {
        StepResult::Done => Ok(()),
        other => Err(io::Error::other(format!("the backup has ended with {other:?}"))),
    }
}

/// Whether a part of a user's statement has the same effect on all members, and spares the records.
fn is_safe(context: AuthContext<'_>) -> bool {
    use AuthAction as Action;
    let is_permanent = context.database_name != Some("temp");
    match context.action {
        Action::Select | Action::Reindex { .. } => true,
        Action::Function { function_name } => FUNCTIONS.split(' ').any(|it| it == function_name),
        Action::Read { table_name, .. } => {
            let name = table_name.to_lowercase();
            name != RECORDS && name != "dbstat" && !name.starts_with("pragma_")
        }
        Action::Insert { table_name }
        | Action::Update { table_name, .. }
        | Action::Delete { table_name }
        | Action::CreateTable { table_name }
        | Action::DropTable { table_name }
        | Action::CreateIndex { table_name, .. }
        | Action::DropIndex { table_name, .. } => is_permanent && table_name != RECORDS,
        _ => false,
    }
}

fn is_fault_of_statement(error: &rusqlite::Error) -> bool {
    use ErrorCode::{AuthorizationForStatementDenied as Denied, ConstraintViolation, TooBig};
    let faults = [ErrorCode::Unknown, Denied, ConstraintViolation, TooBig, ErrorCode::TypeMismatch];
    error.sqlite_error_code().is_none_or(|code| faults.contains(&code))
}

/// The kind tells the member whether to wait for room, or to replace a damaged state.
fn failure(error: rusqlite::Error) -> io::Error {
    let kind = match error.sqlite_error_code() {
        Some(ErrorCode::DiskFull) => io::ErrorKind::StorageFull,
        Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}
