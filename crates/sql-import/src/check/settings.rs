//! Rehearses the defaults of sessions.

use super::findings::Verdict;
use super::rehearsal::Rehearsal;
use crate::Result;
use crate::settings::{HIDDEN, REVEAL, Settings};

impl Rehearsal<'_> {
    pub(super) async fn try_settings(&mut self) -> Result<()> {
        let settings = Settings::read(self.import).await?;
        for label in settings.hidden(self.import) {
            self.findings.add(Verdict::Fails, HIDDEN, REVEAL, label);
        }
        for setting in settings.needed(self.import, &mut self.target).await? {
            if let Some(refusal) = self.attempt(&setting.set(self.database)).await? {
                self.findings.add(
                    Verdict::Fails,
                    "Quorate refuses these settings.",
                    "Test the application without each, and add --skip 'SETTING name'.",
                    format!("{}: {refusal}", setting.label()),
                );
            }
        }
        Ok(())
    }
}
