use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::spawn;
use std::time::Instant;

use testkit_core::PATIENCE;

/// A program that runs, killed when dropped.
pub(crate) struct Program {
    child: Child,
    lines: Receiver<String>,
}

/// How a program ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) success: bool,
    /// Standard output and standard error.
    pub(crate) output: String,
}

/// The released program with this name: its release, a hyphen, and the stem of its file.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_released"));
    command.arg0(program);
    command
}

impl Program {
    pub(crate) fn spawn(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the program was built with this test");
        let (sender, lines) = channel();
        pass_on(child.stdout.take().expect("it is piped"), sender.clone());
        pass_on(child.stderr.take().expect("it is piped"), sender);
        Self { child, lines }
    }

    pub(crate) fn type_line(&mut self, line: &str) {
        let stdin = self.child.stdin.as_mut().expect("it is piped");
        writeln!(stdin, "{line}").expect("the program reads its input");
    }

    /// Waits for a line that contains one of these texts.
    pub(crate) fn wait_for(&mut self, texts: &[&str]) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let line = self.lines.recv_timeout(left);
            let line = line.unwrap_or_else(|_| panic!("the program prints none of {texts:?}"));
            if texts.iter().any(|text| line.contains(text)) {
                return line;
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a program to its end.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Ended {
    let mut command = command(program);
    command.args(arguments);
    let mut running = Program::spawn(command);
    drop(running.child.stdin.take());
    let deadline = Instant::now() + PATIENCE;
    let mut output = String::new();
    // The channel closes once the program has closed both of its outputs.
    loop {
        match running.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => output += &format!("{line}\n"),
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => panic!("{program} does not end: {output}"),
        }
    }
    let status = running.child.wait().expect("it can be waited for");
    Ended { success: status.success(), output }
}

fn pass_on(from: impl Read + Send + 'static, lines: Sender<String>) {
    let from = BufReader::new(from);
    spawn(move || from.lines().map_while(Result::ok).try_for_each(|line| lines.send(line)));
}
