//! A program in a pseudo-terminal of 24 rows and 100 columns.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::{AsRawFd as _, FromRawFd as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::ptr::null_mut;
use std::sync::mpsc::{Receiver, channel};

use testkit::process::{PATIENCE, Process, until};

pub(super) struct Terminal {
    pub(super) process: Process,
    keyboard: File,
    output: Receiver<Vec<u8>>,
    unread: Vec<u8>,
}

impl Terminal {
    pub(super) fn run(mut command: Command) -> Self {
        let (mut outer, mut inner) = (-1, -1);
        let mut size = libc::winsize { ws_row: 24, ws_col: 100, ws_xpixel: 0, ws_ypixel: 0 };
        // SAFETY: the pointers are valid or null, and nothing else owns the new descriptors.
        let [keyboard, inner] = unsafe {
            assert_eq!(
                libc::openpty(
                    &raw mut outer,
                    &raw mut inner,
                    null_mut(),
                    null_mut(),
                    &raw mut size
                ),
                0
            );
            // Unlike the originals, the clones are closed in other children.
            [outer, inner].map(|descriptor| File::from_raw_fd(descriptor).try_clone().unwrap())
        };
        command.stdin(inner.try_clone().unwrap()).stdout(inner.try_clone().unwrap()).stderr(inner);
        // SAFETY: both calls are safe after a fork. They let Ctrl-C send its signal.
        unsafe {
            command.pre_exec(|| {
                libc::setsid();
                libc::ioctl(0, libc::TIOCSCTTY as _, 0);
                Ok(())
            });
        }
        let (mut screen, (sender, output)) = (keyboard.try_clone().unwrap(), channel());
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = screen.read(&mut bytes) {
                let _ = sender.send(bytes[..count].to_vec());
            }
        });
        Self { process: Process::start(&mut command), keyboard, output, unread: Vec::new() }
    }

    /// Waits until the terminal has stopped echoing, and then presses keys.
    pub(super) async fn type_unseen(&mut self, keys: &str, texts: &[&str]) {
        let descriptor = self.keyboard.as_raw_fd();
        // SAFETY: zeroed modes are valid, and the call only fills them in.
        let is_silent = || unsafe {
            let mut modes: libc::termios = std::mem::zeroed();
            libc::tcgetattr(descriptor, &raw mut modes) == 0 && modes.c_lflag & libc::ECHO == 0
        };
        until("the echo to end", async || is_silent()).await;
        self.press(keys, texts);
    }

    /// Presses keys, and waits for these texts.
    #[track_caller]
    pub(super) fn press(&mut self, keys: &str, texts: &[&str]) {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
        self.expect(texts);
    }

    /// Waits for these texts, in their order.
    #[track_caller]
    pub(super) fn expect(&mut self, texts: &[&str]) {
        for text in texts {
            let (wanted, mut start) = (text.replace('\n', "\r\n").into_bytes(), 0);
            while !self.unread[start..].starts_with(&wanted) {
                if start + wanted.len() <= self.unread.len() {
                    start += 1;
                } else if let Ok(bytes) = self.output.recv_timeout(PATIENCE) {
                    self.unread.extend(bytes);
                } else {
                    let end = String::from_utf8_lossy(&self.unread[start.saturating_sub(2000)..]);
                    panic!("the terminal does not show {text:?}, but {end:?}");
                }
            }
            self.unread.drain(..start + wanted.len());
        }
    }
}
