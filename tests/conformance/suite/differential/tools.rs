//! Runs the same command lines with etcd's tools, and with this program under their names. Both talk to
//! a real etcd. Output, exit status and error must be equal, except for IDs and times.

use std::path::PathBuf;
use std::process::Command;

use testkit::etcd_programs;
use testkit::http_client::ask;
use testkit::process::{Ended, free_port, run_with_input};

use super::command_lines::Lines;
use super::pair::Etcd;
use crate::as_etcdctl::{Tools, words};
use crate::number;

const FORMATS: [&str; 4] = ["simple", "json", "fields --hex", "table"];
/// The statuses of invalid input, for which the words of the error may differ.
const INVALID: [i32; 3] = [3, 4, 128];

/// Lines that change nothing, so that both tools can ask one etcd. They run in every format.
const READS: [&str; 11] = [
    "get k --prefix",
    "member list",
    "endpoint status",
    "endpoint hashkv --cluster",
    "endpoint health",
    "alarm list",
    "lease timetolive 7",
    "auth status",
    "user get alice --detail",
    "role list",
    "role get r",
];

/// Lines that run once, in this order. What follows `<` is their input.
const CHANGES: &[&str] = &[
    "put k/1 -",
    "put k/2 <\u{1}\t\"<\u{fc}>\u{a0}\n",
    "put k/3",
    "put '' v",
    "-w=json put --prev-kv=true -- k/1 -v",
    "put k/1 v -w table",
    "get k --prefix=1 --keys-only --stream -wjson",
    "get k --from-key --print-value-only --hex",
    "get k --prefix --count-only",
    "get missing",
    "get",
    "get k --nonsense",
    "get k --limit many",
    "get k --consistency x",
    "get k -w xml",
    "get k --user stranger:x --debug=false --insecure-transport --keepalive-time 3s",
    "nonsense",
    "del x y --range",
    "txn -i <mod(\"k/1\") > \"0\"\n\nput t 1\nget t\n\ndel t\n\n",
    "txn <\nput cut off\n",
    "compact 2",
    "compaction x",
    "watch k --rev 1",
    "watch k/1 --rev 2 --prev-kv -- sh -c 'env | grep ^ETCD_WATCH | sort; exit 3'",
    "lease grant 600",
    "lease grant 600 -w json",
    "lease grant 600 -w fields",
    "lease grant 9000000001",
    "lease grant x",
    "lease list -w json",
    "lease list -w fields --hex",
    "lease revoke 7b",
    "lease keep-alive 7b",
    "lease keep-alive 7b --once",
    "lock l --ttl 5 -- sh -c 'echo held; exit 7'",
    "elect e",
    "defrag",
    "move-leader",
    "member remove 7",
    "member remove stranger",
    "member add m --learner --peer-urls http://127.0.0.1:1",
    "auth enable",
    "user add root:root",
    "user add alice --interactive=false -w json <secret\n",
    "user add bob --no-password -w fields",
    "user passwd alice --interactive=false <alice\n",
    "role add r",
    "role grant-permission r read k/ --prefix",
    "role grant-permission r readwrite a c -w json",
    "role grant-permission r write x --from-key",
    "role grant-permission r write single",
    "role revoke-permission r single",
    "role revoke-permission r x --from-key",
    "role revoke-permission r a c",
    "user grant-role alice r",
    "user get alice",
    "user list -w json",
    "user delete bob",
    "auth enable",
    "get k/1",
    "get k/1 --user alice:wrong",
    "put k/1 v --user alice --password alice",
    "watch z --user alice:alice",
    "auth disable --user root:root",
    "snapshot save backup.db",
];

/// A tool, and a directory for it.
struct Side {
    etcdctl: PathBuf,
    etcdutl: PathBuf,
    etcd: Etcd,
    directory: tempfile::TempDir,
}

impl Side {
    async fn new(etcdctl: PathBuf, etcdutl: PathBuf) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        Self { etcdctl, etcdutl, etcd: Etcd::start().await, directory }
    }

    fn address(&self) -> &str {
        self.etcd.endpoint().trim_start_matches("http://")
    }

    async fn run(&self, endpoint: &str, arguments: &[String], input: &str) -> Ended {
        let mut command = Command::new(&self.etcdctl);
        command.current_dir(&self.directory).args(arguments);
        command.env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", endpoint);
        run_with_input(command, input.as_bytes()).await
    }
}

struct Sides {
    theirs: Side,
    ours: Side,
    differences: Vec<String>,
}

impl Sides {
    /// Each tool asks its own etcd.
    async fn change(&mut self, arguments: &[String], input: &str) {
        let (expected, found) = tokio::join!(
            self.theirs.run(self.theirs.address(), arguments, input),
            self.ours.run(self.ours.address(), arguments, input)
        );
        let found = Ended {
            stdout: found.stdout.replace(self.ours.address(), self.theirs.address()),
            ..found
        };
        self.compare(arguments, &expected, &found, masked);
    }

    /// Both ask the same endpoint, so IDs must be equal too.
    async fn read(&mut self, endpoint: &str, line: &str) {
        let arguments = words(line);
        let (expected, found) = tokio::join!(
            self.theirs.run(endpoint, &arguments, ""),
            self.ours.run(endpoint, &arguments, "")
        );
        // Times differ, and etcd passes the question about alarms through its log.
        let varies = line.starts_with("endpoint health") || line.starts_with("alarm");
        self.compare(&arguments, &expected, &found, if varies { masked } else { str::to_owned });
    }

    async fn read_file(&mut self, line: &str) {
        let run = |side: &Side| {
            let mut command = Command::new(&side.etcdutl);
            command.current_dir(&self.theirs.directory).args(words(line));
            run_with_input(command, b"")
        };
        let (expected, found) = tokio::join!(run(&self.theirs), run(&self.ours));
        self.compare(&words(line), &expected, &found, str::to_owned);
    }

    fn compare(
        &mut self,
        line: &[String],
        expected: &Ended,
        found: &Ended,
        mask: fn(&str) -> String,
    ) {
        let comparable = |ended: &Ended| {
            let is_worded_alike = !INVALID.contains(&ended.status.unwrap_or(-1));
            let error = ended.stderr.lines().find(|line| line.starts_with("Error: "));
            let error = error.filter(|text| is_worded_alike && text.contains("etcdserver"));
            (ended.status, mask(&ended.stdout), error.map(str::to_owned))
        };
        let (theirs, ours) = (comparable(expected), comparable(found));
        if theirs != ours {
            let said = [&expected.stderr, &found.stderr].map(|text| text.lines().last());
            self.differences
                .push(format!("{line:?}\n  etcd: {theirs:?}\n  ours: {ours:?}\n  {said:?}"));
        }
    }
}

/// etcd lists members in the order of their IDs, which depend on ports and on the time.
fn with_sorted_members(text: &str) -> String {
    let list =
        text.split_once("ETCD_INITIAL_CLUSTER=\"").and_then(|(_, rest)| rest.split_once('"'));
    let Some((list, _)) = list else { return text.to_owned() };
    let mut members = Vec::from_iter(list.split(','));
    members.sort_unstable();
    text.replace(list, &members.join(","))
}

/// Without IDs, ports and times, and so without the padding that depends on them.
fn masked(text: &str) -> String {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '.';
    let mut masked = String::new();
    for piece in with_sorted_members(text).split_inclusive(|c| !is_in_word(c)) {
        let word = piece.trim_end_matches(|c| !is_in_word(c));
        let is_number = word.chars().all(|c| c.is_ascii_hexdigit());
        let is_time =
            word.starts_with(char::is_numeric) && (word.ends_with("ms") || word.ends_with("µs"));
        masked += if is_time || (is_number && word.len() >= 5) { "#" } else { word };
        let rest = &piece[word.len()..];
        if !(matches!(rest, " " | "─") && masked.ends_with(rest)) {
            masked += rest;
        }
    }
    masked
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask differential"]
async fn the_program_stands_in_for_etcdctl_and_etcdutl() {
    let tools = Tools::new();
    let theirs = Side::new(etcd_programs::etcdctl(), etcd_programs::etcdutl());
    let (theirs, ours) =
        tokio::join!(theirs, Side::new(tools.path("etcdctl"), tools.path("etcdutl")));
    let mut sides = Sides { theirs, ours, differences: Vec::new() };
    for line in CHANGES {
        let (line, input) = line.split_once(" <").unwrap_or((line, ""));
        sides.change(&words(line), input).await;
    }
    let mut lines = Lines::new(number("QUORATE_SEED", 1) as u64);
    for _ in 0..number("QUORATE_COMMANDS", 20) {
        let line = lines.draw();
        // etcdctl crashes on the comparison of a lease.
        if !line.input.contains("lease(") {
            sides.change(&line.arguments, &line.input).await;
        }
    }

    let address = sides.theirs.address().to_owned();
    let alarm = r#"{"action": "ACTIVATE", "memberID": 7, "alarm": "NOSPACE"}"#;
    sides.read(&address, "endpoint health").await;
    for address in [sides.theirs.address(), sides.ours.address()] {
        assert_eq!(ask(address, "POST", "/v3/maintenance/alarm", &[], alarm).await.status, 200);
    }
    for format in FORMATS {
        for line in READS {
            sides.read(&address, &format!("{line} -w {format}")).await;
        }
    }
    for line in ["get k --prefix", "member list", "role get r", "endpoint status"] {
        sides.read(&address, &format!("{line} -w protobuf")).await;
    }
    sides.read(&address, "member list -w json --hex").await;
    sides.read(&address, "member list -w fields").await;
    sides.change(&words("alarm disarm -w json"), "").await;
    let closed = format!("127.0.0.1:{}", free_port());
    for line in ["get k", "get k --user a:b", "lease grant 5", "endpoint status -w json"] {
        sides.read(&closed, &format!("{line} --command-timeout 200ms --dial-timeout 200ms")).await;
    }
    for format in ["simple", "json", "fields", "table", "protobuf"] {
        sides.read_file(&format!("snapshot status backup.db --write-out={format}")).await;
    }
    for line in
        ["snapshot status", "snapshot status none", "snapshot restore backup.db --bump-revision 1"]
    {
        sides.read_file(line).await;
    }
    assert!(sides.differences.is_empty(), "{}", sides.differences.join("\n"));
}
