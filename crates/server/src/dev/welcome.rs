//! Tells the user how to reach the database, once it is up.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_service::doctor::quoted;

use super::DevOptions;
use super::demo::Demo;
use super::sql::{Database, Model};
use crate::printing::say;

pub(super) struct Welcome {
    pub(super) directory: PathBuf,
    pub(super) playground: String,
    /// Those of the store.
    pub(super) endpoints: String,
    /// Whether the commands of `quorate sql` find this database by themselves.
    pub(super) is_recorded: bool,
    pub(super) demo: Option<Demo>,
}

impl Welcome {
    pub(super) async fn print_when_up(self, database: Arc<Database>) {
        let Self { directory, playground, endpoints, is_recorded, demo } = self;
        database.until(Model::is_settled).await;
        let mut end = String::new();
        if let Some(demo) = demo {
            let shop = demo.open(&database).await;
            end = format!(
                "{shop}\nThe key-value store is at {endpoints}.\n\
                 Press Ctrl-C to stop the demo. Its data stays in {}\n\n",
                directory.display()
            );
        }
        database.change(|model| model.has_started = true);
        let program = std::env::args().next().unwrap_or_else(|| "quorate".to_owned());
        let url =
            if is_recorded { String::new() } else { format!(" {}", database.read(Model::url)) };
        let dev = match DevOptions::default().running_directory() {
            Ok(found) if found == directory => format!("{program} dev"),
            _ => format!("{program} dev --data-dir {}", quoted(&directory.to_string_lossy())),
        };
        say(format_args!(
            "{}  playground   {playground}/database\n\n\
             Connect with psql or a driver for PostgreSQL, or try these in another terminal:\n\n  \
             {program} sql shell{url}\n  {dev} stop n3\n  {dev} add\n  {dev} status\n\n{end}",
            database.welcome(),
        ));
    }
}
