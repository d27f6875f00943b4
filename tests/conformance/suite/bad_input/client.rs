//! Client commands without a member, against other servers, and with invalid input: the error
//! message and the exit status.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::process::{Command, Stdio};

use testkit::cluster::Cluster;
use testkit::http_client::ask;
use testkit::process::{free_port, quorate, run, run_with_input, succeed, until};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::{QUICK, USAGE, assert_contains, refused};

/// Exit statuses, as documented in `quorate get --help`.
const NEGATIVE: i32 = 1;
const NO_ANSWER: i32 = 3;
const UNKNOWN: i32 = 4;

fn client(endpoints: &str, arguments: &[&str]) -> Command {
    let mut command = quorate();
    command.args(arguments).args(["--endpoints", endpoints]);
    command
}

/// A server that sends these bytes to every client.
async fn impostor(words: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_all(words).await;
        }
    });
    address
}

#[tokio::test]
async fn every_command_reports_that_no_member_answered() {
    let closed = format!("127.0.0.1:{}", free_port());
    let http = impostor(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n").await;
    let tls = impostor(b"\x15\x03\x01\x00\x02\x02\x46").await;
    let commands: [&[&str]; 4] = [&["get", "k"], &["put", "k", "v"], &["del", "k"], &["txn"]];
    for (address, remedy) in [(&closed, "--endpoints"), (&http, "https://"), (&tls, "https://")] {
        for command in commands {
            let words = ["no member answered", address, remedy];
            refused(client(address, command), NO_ANSWER, &words).await;
        }
    }
    let all = run(client(&format!("{closed},{http}"), &["get", "k"])).await;
    assert_eq!(all.status, Some(NO_ANSWER));
    assert_contains(&all.stderr, &[&closed, &http]);
}

/// One member of three runs. At first it waits for a majority, then it answers but cannot serve.
#[tokio::test]
async fn a_missing_majority_differs_from_an_unknown_outcome() {
    let mut cluster = Cluster::prepare(3, QUICK);
    cluster.start_member(0);
    let address = cluster.client_address(0);
    until("the member to listen", async || TcpStream::connect(&address).await.is_ok()).await;
    let early = client(&address, &["get", "k", "--timeout=1"]);
    refused(
        early,
        NO_ANSWER,
        &["no member answered", &address, "waits a few seconds for a majority"],
    )
    .await;
    let stale = ["get", "k", "--consistency=s", "--timeout=1"];
    until("the member to serve", async || {
        run(client(&address, &stale)).await.status == Some(NEGATIVE)
    })
    .await;
    let get = client(&cluster.endpoints(), &["get", "k", "--timeout=1"]);
    let words = ["no member could serve the request", &address, "whether a majority"];
    refused(get, NO_ANSWER, &words).await;
    let put = client(&cluster.endpoints(), &["put", "k", "v", "--timeout=1"]);
    refused(put, UNKNOWN, &["outcome unknown", &address, "may have been applied"]).await;
}

#[tokio::test]
async fn negative_answers_have_their_own_exit_status() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let address = cluster.client_address(0);
    refused(client(&address, &["get", "nokey"]), NEGATIVE, &["key \"nokey\" not found"]).await;
    let future = client(&address, &["get", "k", "--rev", "99"]);
    refused(future, NEGATIVE, &["etcdserver: mvcc: required revision is a future revision"]).await;

    let closed = format!("127.0.0.1:{}", free_port());
    let some = run(client(&format!("{address},{closed}"), &["status"])).await;
    assert_eq!(some.status, Some(NEGATIVE), "{}", some.stderr);
    assert_contains(&some.stderr, &["1 of 2 endpoints did not answer"]);

    // Clients skip a member that is down.
    let both = format!("{closed},{address}");
    let put = run(client(&both, &["put", "k", "v"])).await;
    assert_eq!((put.status, put.stderr.as_str()), (Some(0), ""));
    let got = run(client(&both, &["get", "k"])).await;
    assert_eq!((got.status, got.stdout.as_str()), (Some(0), "v\n"));

    // Client options can stand before or after the command's name.
    for arguments in [["--output", "json", "get", "k"], ["get", "k", "-o", "json"]] {
        let got = run(client(&address, &arguments)).await;
        assert_eq!((got.status, got.stderr.as_str()), (Some(0), ""));
        let json: serde_json::Value = serde_json::from_str(&got.stdout).expect("JSON");
        assert!(json.is_object());
    }
    let mut before = quorate();
    before.args(["--endpoints", &address, "--output", "json", "status"]);
    let status = succeed(before).await;
    assert_contains(&status.stdout, &["\"members\"", &address]);
}

#[tokio::test]
async fn refusals_say_what_to_do() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let address = cluster.client_address(0);
    let secure = client(&format!("https://{address}"), &["get", "k"]);
    refused(secure, NO_ANSWER, &["InvalidContentType", "change https:// to http://"]).await;
    let add = client(&address, &["member", "add", "m", "--peer-urls=127.0.0.1:2380"]);
    refused(add, NEGATIVE, &["given member URLs are invalid", "http://HOST:PORT"]).await;

    for value in ["2", "3", "4", "5"] {
        assert_eq!(run(client(&address, &["put", "k", value])).await.status, Some(0));
    }
    let path = "/v3/kv/compaction";
    assert_eq!(ask(&address, "POST", path, &[], r#"{"revision": 4}"#).await.status, 200);
    let words = ["required revision has been compacted", "can still be read is 4"];
    for command in [&["get", "k", "--rev=3"][..], &["watch", "k", "--rev=3"]] {
        refused(client(&address, command), NEGATIVE, &words).await;
    }
    let oldest = run(client(&address, &["get", "k", "--rev=4"])).await;
    assert_eq!((oldest.status, oldest.stdout.as_str()), (Some(0), "4\n"));
}

/// Otherwise it would seem to hang.
#[tokio::test]
async fn a_command_that_reads_from_a_terminal_says_so() {
    let cluster = Cluster::start_with(1, QUICK).await;
    let (mut keyboard, terminal) = open_terminal();
    let mut put = client(&cluster.client_address(0), &["put", "k"]);
    put.stdin(terminal).stdout(Stdio::piped()).stderr(Stdio::piped());
    let put = put.spawn().expect("the program was built");
    keyboard.write_all(b"typed\n\x04").expect("typed");
    let ended = put.wait_with_output().expect("it is our child");
    assert!(ended.status.success(), "{ended:?}");
    assert_contains(
        &String::from_utf8_lossy(&ended.stderr),
        &["reading from the terminal", "Ctrl-D"],
    );
    let got = run(client(&cluster.client_address(0), &["get", "k"])).await;
    assert_eq!(got.stdout, "typed\n\n");
}

#[tokio::test]
async fn snapshots_are_kept_away_from_terminals() {
    let closed = format!("127.0.0.1:{}", free_port());
    let (_keyboard, terminal) = open_terminal();
    let (mut save, mut status) = (client(&closed, &["snapshot", "save", "-"]), quorate());
    save.stdout(terminal.try_clone().expect("a copy"));
    status.args(["snapshot", "status", "-"]).stdin(terminal);
    for mut command in [save, status] {
        let ended = command.output().expect("the program was built");
        assert!(!ended.status.success(), "{ended:?}");
        assert_contains(&String::from_utf8_lossy(&ended.stderr), &["is a terminal"]);
    }
}

/// A new terminal: the end of its keyboard, and that of the programs in it.
fn open_terminal() -> (File, OwnedFd) {
    let (mut keyboard, mut terminal) = (-1, -1);
    let none = std::ptr::null_mut();
    // SAFETY: the first two pointers are valid, and the others may be null.
    let result = unsafe {
        libc::openpty(&raw mut keyboard, &raw mut terminal, none, none.cast(), none.cast())
    };
    assert_eq!(result, 0, "{}", std::io::Error::last_os_error());
    // SAFETY: the call has opened both, and nothing else owns them.
    unsafe { (File::from_raw_fd(keyboard), OwnedFd::from_raw_fd(terminal)) }
}

#[tokio::test]
async fn errors_in_transactions_quote_the_line() {
    // No member is needed, because the syntax is checked first.
    let closed = format!("127.0.0.1:{}", free_port());
    let cases = [
        ("size(\"k\") > \"0\"\n", "invalid comparison target \"size\": use version"),
        ("mod(\"k\") ~ \"0\"\n", "invalid comparison operator \"~\""),
        ("mod(\"k\") > \"many\"\n", "cannot compare mod with \"many\": expected a number"),
        ("nonsense\n", "invalid comparison \"nonsense\""),
        ("\nput k\n", "the value is missing"),
        ("\nmove a b\n", "invalid transaction request \"move a b\""),
        ("\nput \"k v\n", "a closing quote is missing"),
        ("\nget k --size\n", "--size"),
    ];
    for (text, words) in cases {
        let ended = run_with_input(client(&closed, &["txn"]), text.as_bytes()).await;
        assert_eq!(ended.status, Some(USAGE), "{text:?}: {}", ended.stderr);
        assert_eq!(ended.stderr.lines().count(), 1, "{}", ended.stderr);
        assert_contains(&ended.stderr, &[words]);
    }
}
