//! The class of every flag of etcdctl and etcdutl. A variable has the class of its flag.

use quorate_store_member::config::Class::{self, Obeyed, Refused, Tunes};
use quorate_store_member::config::class_help;

/// Flags of one class, separated by spaces.
struct Row {
    /// The words of a command. Empty for the flags of the whole tool.
    command: &'static str,
    class: Class,
    flags: &'static str,
}

const fn row(command: &'static str, class: Class, flags: &'static str) -> Row {
    Row { command, class, flags }
}

const ETCDCTL: &[Row] = &[
    row("", Obeyed, "endpoints output hex timeout command-timeout dial-timeout keepalive-time"),
    row("", Obeyed, "user password auth-jwt-token"),
    row("", Obeyed, "cacert cert key insecure-skip-tls-verify insecure-transport"),
    row("", Tunes, "debug keepalive-timeout max-request-bytes max-recv-bytes"),
    row("", Refused, "discovery-srv"),
    // They matter only beside the refused flag.
    row("", Tunes, "discovery-srv-name insecure-discovery"),
    row("check perf", Obeyed, "load prefix auto-compact"),
    row("check perf", Tunes, "auto-defrag"),
    row("compaction", Obeyed, "physical"),
    row("defrag", Obeyed, "cluster data-dir"),
    row("del", Obeyed, "prefix from-key prev-kv"),
    row("del", Tunes, "range"),
    row("doctor", Obeyed, "data-dir wal-dir env-file config-file"),
    row("elect", Obeyed, "listen ttl"),
    row("endpoint hashkv", Obeyed, "cluster rev"),
    row("endpoint health", Obeyed, "cluster"),
    row("endpoint status", Obeyed, "cluster names"),
    row("get", Obeyed, "prefix from-key rev limit sort-by order consistency stream"),
    row("get", Obeyed, "count-only keys-only print-value-only"),
    row("get", Obeyed, "min-create-rev max-create-rev min-mod-rev max-mod-rev"),
    row("lease keep-alive", Obeyed, "once"),
    row("lease timetolive", Obeyed, "keys"),
    row("lock", Obeyed, "ttl"),
    row("make-mirror", Obeyed, "prefix dest-prefix no-dest-prefix rev max-txn-ops"),
    row("make-mirror", Obeyed, "dest-user dest-password"),
    row("make-mirror", Obeyed, "dest-cacert dest-cert dest-key dest-insecure-transport"),
    row("member add", Obeyed, "peer-urls learner"),
    row("member list", Obeyed, "consistency"),
    row("member update", Obeyed, "peer-urls"),
    row("put", Obeyed, "prev-kv ignore-value lease ignore-lease"),
    row("role grant-permission", Obeyed, "prefix from-key"),
    row("role revoke-permission", Obeyed, "prefix from-key"),
    row("status", Obeyed, "cluster names"),
    row("txn", Obeyed, "interactive"),
    row("user add", Obeyed, "new-user-password no-password"),
    row("user add", Tunes, "interactive"),
    row("user delete", Tunes, "interactive"),
    row("user get", Obeyed, "detail"),
    row("user passwd", Tunes, "interactive"),
    row("watch", Obeyed, "prefix from-key rev prev-kv progress-notify exec"),
    row("watch", Refused, "interactive"),
];

const ETCDUTL: &[Row] =
    &[row("", Obeyed, "write-out"), row("", Tunes, "timeout"), row("defrag", Obeyed, "data-dir")];

/// Commands of both tools.
const COMMON: &[Row] = &[
    row("snapshot status", Obeyed, "backup-key-file write-out"),
    row("snapshot restore", Obeyed, "backup-key-file source-wal-dir source-version"),
    row("snapshot restore", Obeyed, "data-dir wal-dir name initial-advertise-peer-urls"),
    row("snapshot restore", Obeyed, "initial-cluster initial-cluster-token"),
    row("snapshot restore", Obeyed, "bump-revision mark-compacted skip-hash-check"),
    row("snapshot restore", Tunes, "initial-memory-map-size"),
];

/// Each flag of a tool, with its row.
fn flags_of(tool: &str) -> impl Iterator<Item = (&'static str, &'static Row)> {
    let own = if tool == crate::cli::ETCDUTL { ETCDUTL } else { ETCDCTL };
    own.iter().chain(COMMON).flat_map(|row| row.flags.split(' ').map(move |flag| (flag, row)))
}

/// The end of a tool's help. The flag of a command is followed by that command in brackets.
pub(super) fn help(tool: &str) -> String {
    let listed = flags_of(tool).map(|(flag, row)| match row.command {
        "" => (flag.to_owned(), row.class),
        command => (format!("{flag}[{}]", command.replace(' ', ":")), row.class),
    });
    class_help(&Vec::from_iter(listed)).trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::{Command, CommandFactory as _};

    use super::super::{Etcdctl, Etcdutl, WITH_VARIABLE, etcdctl};
    use super::*;

    /// Adds `COMMAND --FLAG` for all flags of a command and of the commands below it.
    fn collect(command: &Command, path: &str, found: &mut BTreeSet<String>) {
        for flag in command.get_arguments().filter_map(|argument| argument.get_long()) {
            // A command repeats the flags of its tool.
            if !found.contains(&format!(" --{flag}")) {
                found.insert(format!("{path} --{flag}"));
            }
        }
        for below in command.get_subcommands() {
            collect(below, format!("{path} {}", below.get_name()).trim_start(), found);
        }
    }

    #[test]
    fn every_accepted_flag_has_one_class() {
        for tool in [Etcdctl::command(), Etcdutl::command()] {
            let mut accepted = BTreeSet::new();
            collect(&tool, "", &mut accepted);
            for (flag, row) in flags_of(tool.get_name()) {
                let name = format!("{} --{flag}", row.command);
                let is_global = || tool.get_arguments().any(|it| it.get_long() == Some(flag));
                assert!(accepted.remove(&name) || is_global(), "{name} is unknown or repeated");
            }
            assert!(accepted.is_empty(), "without a class: {accepted:?}");
        }
    }

    #[test]
    fn every_variable_belongs_to_a_flag_with_a_class() {
        // `write-out` is another name of `output`.
        for variable in WITH_VARIABLE.map(|name| if name == "write-out" { "output" } else { name })
        {
            assert!(flags_of("etcdctl").any(|(flag, _)| flag == variable), "{variable}");
        }
    }

    #[test]
    fn refused_flags_fail_by_name() {
        for (flag, row) in flags_of("etcdctl").filter(|(_, row)| row.class == Refused) {
            let command = if row.command.is_empty() { "get" } else { row.command };
            let line = format!("{command} key --endpoints=unix://missing --{flag}=true");
            let failure = etcdctl(line.split(' ').map(Into::into).collect()).expect_err(&line);
            let text = format!("{failure:?}");
            assert!(text.contains(flag) && text.contains("not supported"), "{text}");
        }
    }
}
