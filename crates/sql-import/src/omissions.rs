//! The parts of the source's server that no import can move. The user must name each, both at the
//! start and at the switch, since the source can get more of them meanwhile.

use crate::side::Session;
use crate::skips::Omission;
use crate::{Result, settings};

const SLOTS: &str = "SELECT slot_name FROM pg_replication_slots \
    WHERE database = current_database() AND NOT temporary AND slot_name !~ '^quorate_import_'";
/// A relation in the database's own tablespace names none.
const TABLESPACES: &str = "SELECT spcname FROM pg_tablespace WHERE spcname !~ '^pg_' AND oid IN ( \
    SELECT reltablespace FROM pg_class WHERE relpersistence <> 't' \
    UNION SELECT dattablespace FROM pg_database WHERE datname = current_database())";

pub(crate) async fn find(source: &mut Session) -> Result<Vec<Omission>> {
    let mut omissions = Vec::new();
    for name in source.column(SLOTS).await? {
        omissions.push(Omission {
            label: format!("SLOT {name}"),
            reason: "its consumer gets no change from Quorate. Create the slot there after the \
                switch, before the application writes",
        });
    }
    for name in source.column(TABLESPACES).await? {
        omissions.push(Omission {
            label: format!("TABLESPACE {name}"),
            reason: "its tables and indexes are copied, but lie on the same disks as all others",
        });
    }
    if !source.holds(settings::READS_CONFIGURATION).await? {
        omissions.push(Omission {
            label: "CONFIGURATION FILES".into(),
            reason: "the user cannot read them, so an application's own settings there, such as \
                app.region, would be lost. Import as a superuser, or repeat any such setting with \
                ALTER DATABASE ... SET",
        });
    }
    Ok(omissions)
}
