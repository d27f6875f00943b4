//! Tasks, sockets and answers on real threads.

use std::sync::mpsc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::socket::Socket;

/// Starts a task that lasts as long as `tasks`, and returns what `look` sees on its thread.
fn settle<T: Send + 'static>(
    threads: &ClientThreads,
    tasks: &mut JoinSet<()>,
    look: fn() -> T,
) -> T {
    let (tell, told) = mpsc::channel();
    threads.spawner().spawn(tasks, async move {
        tell.send(look()).unwrap();
        std::future::pending::<()>().await;
    });
    told.recv().unwrap()
}

#[test]
fn a_task_goes_to_the_thread_with_the_fewest() {
    let threads = ClientThreads::start(3).unwrap();
    let mut tasks = [(); 4].map(|()| JoinSet::new());
    assert_eq!(tasks.each_mut().map(|it| settle(&threads, it, shard)), [1, 2, 3, 1]);
    Builder::new_current_thread().build().unwrap().block_on(tasks[2].shutdown());
    assert_eq!(settle(&threads, &mut tasks[2], thread::current).name(), Some("client-2"));
    drop(threads);
    assert!(
        tasks.iter_mut().all(|it| it.try_join_next().is_some()),
        "the tasks end with the threads"
    );
}

#[test]
fn an_answer_does_not_wait_for_the_threads_of_other_callers() {
    let (threads, mut tasks) = (ClientThreads::start(1).unwrap(), JoinSet::new());
    let stalled = Builder::new_current_thread().build().unwrap();
    let homes =
        [Some(stalled.handle().clone()), settle(&threads, &mut tasks, client_runtime), None];
    let (replies, receivers): (Vec<_>, Vec<_>) =
        homes.into_iter().cycle().take(6).map(Reply::channel).unzip();
    Reply::send_all(replies.into_iter().zip(0..).collect());
    for (number, mut receiver) in receivers.into_iter().enumerate() {
        match number % 3 {
            0 => assert!(receiver.try_recv().is_err(), "its own runtime delivers it"),
            _ => assert_eq!(receiver.blocking_recv(), Ok(number)),
        }
    }
}

#[test]
fn a_moved_socket_does_not_need_its_first_runtime() {
    let [first, second] =
        [(); 2].map(|()| Builder::new_current_thread().enable_all().build().unwrap());
    let ends = first.block_on(async { tokio::net::UnixStream::pair().unwrap() });
    let [mut near, mut far] =
        second.block_on(async { [ends.0, ends.1].map(|it| Socket::from(it).move_here().unwrap()) });
    drop(first);
    second.block_on(near.write_u8(7)).unwrap();
    assert_eq!(second.block_on(far.read_u8()).unwrap(), 7);
}
