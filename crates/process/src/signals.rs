//! Signals that stop the process.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM or SIGINT, and returns its name. Signals count from this call on, even before
/// the future is polled, for example while a store is being opened. If signals cannot be received,
/// waits for ever. Must be called within a tokio runtime.
pub fn stop_requested() -> impl Future<Output = &'static str> {
    let signals = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()));
    async {
        let (Ok(mut terminate), Ok(mut interrupt)) = signals else {
            tracing::warn!("cannot receive signals: only SIGKILL can stop this process");
            return std::future::pending().await;
        };
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        }
    }
}

/// Like [`stop_requested`], but also waits for SIGHUP and SIGQUIT, for commands that must clean up
/// when the terminal closes. Ignored signals stay ignored, as under `nohup`.
pub fn stop_or_hangup_requested() -> impl Future<Output = &'static str> {
    let stop = stop_requested();
    let hung_up = unless_ignored(libc::SIGHUP);
    let quit = unless_ignored(libc::SIGQUIT);
    async {
        tokio::select! {
            name = stop => name,
            () = hung_up => "SIGHUP",
            () = quit => "SIGQUIT",
        }
    }
}

fn unless_ignored(number: libc::c_int) -> impl Future<Output = ()> {
    let signals = if is_ignored(number) { None } else { signal(SignalKind::from_raw(number)).ok() };
    async {
        match signals {
            Some(mut signals) => drop(signals.recv().await),
            None => std::future::pending().await,
        }
    }
}

fn is_ignored(number: libc::c_int) -> bool {
    // SAFETY: a zeroed action is valid, and the call only fills it in.
    let action = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(number, std::ptr::null(), &raw mut action);
        action
    };
    action.sa_sigaction == libc::SIG_IGN
}

/// Ignores SIGXFSZ. A file that exceeds the process's limit (`ulimit -f`) then causes a failed
/// write, which stops the member with an error, instead of killing the process silently.
pub fn survive_file_size_limit() {
    // SAFETY: ignoring a signal installs no handler.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}
