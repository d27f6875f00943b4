//! Members that move, and members that share their program's port.

use std::time::Duration;

use quorate::blocking::Member;
use quorate::{Config, Error, Recovery, RecoveryError, Role, Sockets, StartError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use crate::trio::{Trio, start, stop};
use crate::{Counter, count, eventually, free_addresses, increment, until};

fn expect_lead(member: &Member<Counter>) {
    eventually(|| member.transfer_leadership(member.address()));
    assert_eq!(member.group().role_of(member.address()), Some(Role::Voter));
}

fn change_address(member: &Member<Counter>, old: &str, new: &str) {
    until("the member has the new address", || {
        let _ = member.change_address(old, new);
        member.group().role_of(new).is_some()
    });
}

#[test]
fn a_member_moves_while_it_runs_or_after_its_stop() {
    let (trio, [first, second]) = (Trio::filled(), free_addresses());
    let at = |address: &String| {
        let config = Config::new(trio.directory(2), address, &trio.addresses[..2]);
        config.election_timeout(Duration::from_millis(400))
    };
    let others = [0, 1].map(|index| trio.start(index));
    let member = trio.start(2);
    change_address(&member, &trio.addresses[2], &first);
    member.stop();
    let refused = Member::start(trio.config(2), Counter::default).unwrap_err();
    assert!(matches!(refused, StartError::OtherMember(address) if address == first));
    let member = start(at(&first));
    expect_lead(&member);
    member.stop();

    // Its directory does not hear of this change.
    change_address(&others[0], &first, &second);
    eventually(|| others[0].change_address(&second, &second));
    increment(&others[0], 100);
    assert!(
        Member::start(at(&second), Counter::default)
            .unwrap_err()
            .to_string()
            .contains("moved_from")
    );
    let member = start(at(&second).moved_from(&first));
    assert_eq!(count(&member), 200);
    others[0].stop();
    expect_lead(&member);
    increment(&member, 1);

    let refusal = |old: &str, new: &str| member.change_address(old, new).unwrap_err();
    until("a refusal", || matches!(refusal(&second, &trio.addresses[1]), Error::AlreadyMember(_)));
    until("a refusal", || matches!(refusal(&first, &trio.addresses[2]), Error::NotMember(_)));
    // An address for documents, which no member calls.
    assert!(matches!(refusal(&first, "192.0.2.1:1"), Error::NeedsTls(_)));
    member.stop();
    stop(&others);
}

#[test]
fn a_sole_member_moves() {
    let (root, [old, new]) = (tempfile::tempdir().unwrap(), free_addresses());
    let at = |address: &String| Config::new(root.path(), address, [address]);
    let member = start(at(&old));
    increment(&member, 1);
    member.stop();
    let member = start(at(&new).moved_from(&old));
    member.change_address(&old, &new).unwrap();
    member.stop();
    let member = start(at(&new));
    assert_eq!(count(&member), 1);
    member.stop();
}

/// The first byte of a connection between members.
const RAFT: u8 = 1;

/// Serves a port on which every other first byte gets an answer of the program.
fn share_port(runtime: &Runtime, address: &str) -> Sockets {
    let sockets = Sockets::new(async |address| {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_u8(RAFT).await?;
        stream.into_std()
    });
    let (listener, member) =
        (runtime.block_on(TcpListener::bind(address)).unwrap(), sockets.clone());
    runtime.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let member = member.clone();
            tokio::spawn(async move {
                match stream.read_u8().await? {
                    RAFT => stream.into_std().map(|stream| member.accept(stream)),
                    _ => stream.write_all(b"hello").await,
                }
            });
        }
    });
    sockets
}

#[test]
fn members_share_the_ports_of_their_programs() {
    let (trio, runtime) = (Trio::new(), Runtime::new().unwrap());
    let sockets = trio.addresses.each_ref().map(|address| share_port(&runtime, address));
    let config = |index: usize| trio.config(index).sockets(sockets[index].clone());
    let mut members = [0, 1, 2].map(|index| start(config(index)));
    increment(&members[0], 300);
    // It asks its peers for its ID, and gets a snapshot.
    members[2].stop();
    std::fs::remove_dir_all(trio.directory(2)).unwrap();
    members[2] = start(config(2));
    assert_eq!(count(&members[2]), 300);
    expect_lead(&members[2]);

    members[0].stop();
    let recover = || Recovery::open(&config(0), Counter::default).unwrap().force();
    until("the others answer", || matches!(recover().unwrap_err(), RecoveryError::NotNeeded));
    let twin = trio.config(0).sockets(sockets[1].clone());
    assert!(matches!(Member::start(twin, Counter::default), Err(StartError::Listen { .. })));
    let mut greeting = String::new();
    runtime.block_on(async {
        let mut stream = TcpStream::connect(&trio.addresses[1]).await.unwrap();
        stream.write_u8(b'G').await.unwrap();
        stream.read_to_string(&mut greeting).await.unwrap();
    });
    assert_eq!(greeting, "hello");
    // Their programs still listen.
    stop(&members);
    recover().unwrap();
}
