//! `quorate recover`: recovers a cluster that lost most of its disks.

use std::path::PathBuf;

use clap::Args;
use quorate_store_member::config::{Directories, Url};
use quorate_store_member::{Answer, KnownMember, Recovery, RecoveryError};

use super::snapshot::REVISION_BUMP;
use super::{counted, say};

/// Leaves room for later writes and recoveries, also in Consul's indexes.
const BUMP_MAX: u64 = 1_000_000_000_000_000;

#[derive(Debug, Args)]
pub(super) struct RecoverArguments {
    /// Data directory of the surviving member, which must be stopped
    ///
    /// If several members survive, choose the one with the latest log entry: the highest
    /// term, then the highest index. Without --force, this command prints both.
    #[arg(long, value_name = "DIRECTORY", verbatim_doc_comment)]
    data_dir: PathBuf,
    /// Directory of the log, if the member has this flag
    #[arg(long, value_name = "DIRECTORY")]
    wal_dir: Option<PathBuf>,
    /// Recover the cluster; acknowledged writes that this member's log lacks are lost for good.
    #[arg(long)]
    force: bool,
    /// Allow recovery from a member that once lost its data and has no vote
    ///
    /// Use this only if no other member survives: another one may have acknowledged writes
    /// that this one lacks.
    #[arg(long, verbatim_doc_comment)]
    last_survivor: bool,
    /// Raise the revision by this number, and count all earlier revisions as compacted
    ///
    /// Clients that have seen lost writes then notice that they have to read again. Consul's
    /// indexes rise by as much. 0 keeps both, the history and the format level.
    #[arg(long, value_name = "NUMBER", default_value_t = REVISION_BUMP, verbatim_doc_comment,
          value_parser = clap::value_parser!(u64).range(..=BUMP_MAX))]
    bump_revision: u64,
}

pub(super) fn run(arguments: &RecoverArguments) -> Result<(), RecoveryError> {
    let directories = Directories::new(&arguments.data_dir, arguments.wal_dir.as_deref());
    let recovery = Recovery::open(directories, arguments.last_survivor)?;
    let (identity, last, (keys, revision)) =
        (recovery.identity(), recovery.last(), recovery.would_serve());
    let consul = super::consul_data(recovery.consul_bytes());
    say(format_args!(
        "Member {:x} of cluster {:x}\n\
         Last log entry: term {}, index {}\n\
         Usable data: {} at revision {revision}{consul}\n\n\
         Members of the cluster:\n",
        identity.member,
        identity.cluster,
        last.term,
        last.index,
        counted(keys, "key")
    ));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let members = runtime.block_on(recovery.members());
    for member in &members {
        let own = member.id.0 == identity.member;
        let fate = match member.answer {
            _ if own => "this member, will be kept",
            Answer::Up(_) if member.peer_urls.iter().all(Url::is_secure) => {
                "accepts connections and counts as up, will be removed"
            }
            Answer::Up(_) => "up, will be removed",
            Answer::Silence => "accepts connections but does not respond, will be removed",
            Answer::None => "unreachable, will be removed",
        };
        say(format_args!("  {}: {fate}\n", describe(member)));
        if own && !member.votes {
            say("    Note: a learner may lack more acknowledged writes than a voter.\n");
        }
    }
    if recovery.has_lost_entries() {
        say(
            "\nThe log has lost its end. A recovery gives up all writes after its last entry above.\n",
        );
    }
    if !arguments.force {
        // Report now what would make --force fail.
        recovery.check(&members)?;
        say_consequences(&recovery, arguments.bump_revision);
        return Ok(());
    }
    let written = recovery.force(&members, arguments.bump_revision)?;
    say(format_args!(
        "\nRecovered: this member is now the only member of the cluster (log entry {}, term {}).\n\n\
         Next steps:\n\
         1. Keep the data directories of the other members until this member serves.\n\
         2. Start this member with the same flags as before. It serves once this command prints the \
         number of keys:\n     \
         quorate get \"\" --prefix --count-only --endpoints=CLIENT-URL\n\
         3. Add the other members again, one at a time. Wait until each one serves before you add \
         the next:\n",
        written.index, written.term
    ));
    for member in members.iter().filter(|member| member.id.0 != identity.member) {
        let name = if member.name.is_empty() { "NAME" } else { &member.name };
        let urls = Url::list(&member.peer_urls);
        say(format_args!("     quorate member add {name} --peer-urls={urls}\n"));
    }
    say("   Start each with an empty data directory and --initial-cluster-state existing.\n");
    if arguments.bump_revision > 0 {
        say("All members must run this version of quorate, or a later one.\n");
    }
    Ok(())
}

fn say_consequences(recovery: &Recovery, bump: u64) {
    say("\nNothing was changed. With --force:\n\
         - This member becomes the only member of the cluster.\n\
         - All entries in its log count as committed.\n\
         - Acknowledged writes that its log lacks are lost for good.\n");
    if recovery.follows_etcd() {
        say("- The cluster follows etcd, so it keeps its history and the revisions of etcd.\n");
    } else if bump == 0 {
        say("- The revisions of those writes are used again, so watchers can miss changes.\n");
    } else {
        say(format_args!(
            "- The revision rises by {bump}, and all history is compacted, so that watchers read again.\n"
        ));
    }
    if bump > 0 {
        say("- All members must run this version of quorate, or a later one.\n");
    }
    say("- The other members can never rejoin the cluster with their current data.\n\
         Keep their data directories until this member serves.\n");
}

fn describe(member: &KnownMember) -> String {
    let name = if member.name.is_empty() { "-" } else { &member.name };
    let vote = if member.votes { "voter" } else { "learner" };
    format!("{:x} {name} {} ({vote})", member.id.0, Url::list(&member.peer_urls))
}
