//! `--abandon`: undoes all effects on the source, even if the copy is lost.

use crate::database::{MAINTENANCE, READ_ONLY};
use crate::publication::Publication;
use crate::state::{self, Phase, State};
use crate::switch::report_fence;
use crate::turn::{self, Turn};
use crate::{Import, ImportError, Result, fence, slot, way_back};

pub(crate) async fn run(import: &Import<'_>, publication: &Publication) -> Result<()> {
    let owner = publication.owner(&mut import.source.open().await?).await?;
    let is_own = |state: &State| owner.as_ref().is_none_or(|owner| *owner == state.id);
    let has_copy = match State::peek(import).await {
        Err(error) if error.is_passing() => {
            import.report(format_args!("Warning: {error}"));
            false
        }
        state => state?.as_ref().is_some_and(is_own),
    };
    if has_copy {
        return Turn::wait(import).await?.during(with_copy(import, publication)).await;
    }
    // The user may have dropped the publication, to let blocked updates through.
    if owner.is_none() && !slot::exists(import, &publication.name).await? {
        import.report("No import is under way.");
        return Ok(());
    }
    // A wrong --url must not end a running import.
    let Some(turn) = Turn::if_free(import).await? else {
        return Err(ImportError::Refused(
            "a running command imports this database: stop it, or name its copy in --url".into(),
        ));
    };
    turn.during(without_copy(import, publication)).await
}

async fn with_copy(import: &Import<'_>, publication: &Publication) -> Result<()> {
    turn::end_leftovers_in_source(import).await?;
    turn::end_leftovers_in_copy(import).await?;
    let problem = match State::settled(import).await? {
        Some(State { phase: Phase::Switched, .. }) => {
            Some("already switched: repeat --switch to clean up")
        }
        Some(_) => None,
        None => Some("another command has ended the import"),
    };
    if let Some(problem) = problem {
        return Err(ImportError::Refused(problem.into()));
    }
    fence::lift(import, publication).await?;
    publication.remove(import).await?;
    let target = &mut import.target.open().await?;
    way_back::drop_slot(target).await?;
    // Any other copy is dropped. Until then, no application should write to it.
    if import.target.database() == MAINTENANCE {
        target.query(&format!("ALTER DATABASE {MAINTENANCE} RESET {READ_ONLY}")).await?;
    }
    state::remove(import).await?;
    report_end(import);
    Ok(())
}

async fn without_copy(import: &Import<'_>, publication: &Publication) -> Result<()> {
    turn::end_leftovers_in_source(import).await?;
    // Only the copy knows whether it accepts writes.
    report_fence(import, publication).await?;
    publication.remove(import).await?;
    report_end(import);
    Ok(())
}

fn report_end(import: &Import<'_>) {
    let remains = if import.target.database() == MAINTENANCE { "copied objects" } else { "copy" };
    import.report(format_args!("Abandoned. Drop the {remains} in Quorate before you start again."));
}
