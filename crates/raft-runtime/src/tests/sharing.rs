//! Single commands that share entries.

use std::pin::Pin;
use std::sync::mpsc;

use super::*;

/// Commands of one byte share an entry, whose bytes are theirs. Each gets the entry's response.
const fn format<const COMMANDS: usize>() -> EntryFormat<usize> {
    EntryFormat {
        room_for: |command| (command.len() == 1).then_some(1),
        bytes_max: COMMANDS,
        join: |commands| commands.concat(),
        count: <[u8]>::len,
        split: |response| vec![response; COMMANDS],
    }
}

type Outcome = Result<usize, ProposeError>;

/// Proposes all commands within one step of the member, and so for one round.
async fn propose_together(
    handle: &Handle<Journal>,
    commands: Vec<Vec<u8>>,
) -> Vec<Pin<Box<dyn Future<Output = Outcome> + Send>>> {
    let own = handle.clone();
    let begin = move |command| {
        let own = own.clone();
        let call = tokio::task::coop::unconstrained(async move { own.propose(command).await });
        let mut call: Pin<Box<dyn Future<Output = Outcome> + Send>> = Box::pin(call);
        assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        call
    };
    handle.inspect(move |_| commands.into_iter().map(begin).collect()).await.expect("it runs")
}

async fn leader(format: EntryFormat<usize>) -> Running<Journal> {
    let config = RuntimeConfig { request_timeout_ms: None, ..RuntimeConfig::default() };
    let member = start_one(1, 1, &Wires::default(), config, MemoryLog::new());
    leads(&member).await;
    member.handle().share_entries(format);
    member
}

#[tokio::test]
async fn shared_entries_keep_their_limit_and_the_order_of_all_commands() {
    let member = leader(format::<2>()).await;
    let commands = ["a", "b", "c", "alone", "d", "e", "f"].map(Vec::from).to_vec();
    let mut responses = Vec::new();
    for call in propose_together(member.handle(), commands).await {
        responses.push(call.await.expect("it leads"));
    }
    assert_eq!(responses, [1, 1, 2, 3, 4, 4, 5]);
    let entries = member.handle().read(|journal| journal.commands.clone()).await;
    assert_eq!(entries, Ok(["ab", "c", "alone", "de", "f"].map(Vec::from).to_vec()));
}

#[tokio::test]
async fn the_limit_of_overload_counts_commands() {
    let member = leader(format::<1000>()).await;
    let handle = member.handle();
    let ((release, released), (begin, begun)) =
        (mpsc::channel::<()>(), tokio::sync::oneshot::channel());
    let own = handle.clone();
    tokio::spawn(async move { own.read_local(move |_| (begin.send(()), released.recv())).await });
    begun.await.expect("the read runs");
    let (mut status, before) = (handle.status_changes(), handle.status().last.index.0);
    let calls = propose_together(handle, vec![vec![1]; 6000]).await;
    status.wait_for(|status| status.commit.0 >= before + 6).await.expect("it runs");
    let refused = tokio::time::timeout(PATIENCE, handle.propose(vec![2])).await;
    assert_eq!(refused, Ok(Err(ProposeError::Dropped(DropReason::Overload))));
    drop(release);
    for call in calls {
        call.await.expect("it was committed");
    }
    handle.propose(vec![3]).await.expect("the backlog has ended");
}
