//! Passes queries for names outside the domain to the recursors.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, ParsedName};
use domain::rdata::AllRecordData;
use quorate_net::random_u64;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::timeout;

use super::message::{Transport, name};
use super::records::{Data, Record};
use crate::consul::Consul;

/// Queries that wait for recursors at once. Each has a socket.
pub(crate) const RECURSIONS_MAX: usize = 64;
/// Addresses of one alias. They fit into the smallest message.
pub(super) const ADDRESSES_MAX: usize = 8;
/// How long a query waits for its turn. Dead recursors must not hold up the names in the domain.
const TURN_WAIT_MAX: Duration = Duration::from_millis(250);
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

/// The answer of the first recursor that has one.
pub(super) async fn forward(
    consul: &Consul,
    query: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let settings = consul.settings();
    let mut recursors = Vec::from_iter(&settings.recursors);
    if settings.dns_config.recursor_strategy == "random" {
        recursors.sort_by_cached_key(|_| random_u64());
    }
    let patience = settings
        .dns_config
        .recursor_timeout
        .filter(|it| !it.is_zero())
        .map_or(TIMEOUT_DEFAULT, |it| it.0);
    let _turn = timeout(TURN_WAIT_MAX, consul.recursions.acquire()).await.ok()?;
    for recursor in recursors {
        match timeout(patience, exchange(recursor, query, transport))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
        {
            Ok(answer) => return Some(answer),
            Err(error) => tracing::debug!(recursor, %error, "a recursor has no answer"),
        }
    }
    None
}

async fn exchange(recursor: &str, query: &[u8], transport: Transport) -> io::Result<Vec<u8>> {
    let address = lookup_host(recursor).await?.next().ok_or(io::ErrorKind::NotFound)?;
    let mut answer = Vec::new();
    if transport == Transport::Tcp {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(&[&(query.len() as u16).to_be_bytes(), query].concat()).await?;
        answer.resize(stream.read_u16().await?.into(), 0);
        stream.read_exact(&mut answer).await?;
    } else {
        // A new socket has a random port, and takes datagrams only from the recursor.
        let any = if address.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
        socket.connect(address).await?;
        socket.send(query).await?;
        answer.reserve(u16::MAX.into());
        socket.recv_buf(&mut answer).await?;
    }
    let [asked, answered] =
        [query, &answer].map(|bytes| Message::from_octets(bytes).map_err(io::Error::other));
    let (asked, answered) = (asked?, answered?);
    match answered.header().rcode() {
        Rcode::NOERROR | Rcode::NXDOMAIN if answered.is_answer(&asked) => Ok(answer),
        code => Err(io::Error::other(format!("it answered {code}, or another question"))),
    }
}

/// The aliases and addresses of a name; none if no recursor knows them.
pub(super) async fn resolve(consul: &Consul, host: &str, kind: Rtype) -> Vec<Record> {
    let query = name(host).and_then(|name| {
        let mut builder = MessageBuilder::new_vec().question();
        builder.header_mut().set_id(random_u64() as u16);
        builder.header_mut().set_rd(true);
        builder.push((name, kind)).ok().map(|()| builder.finish())
    });
    let Some(query) = query else { return Vec::new() };
    let mut answer = forward(consul, &query, Transport::Udp).await.unwrap_or_default();
    if Message::from_octets(&answer[..]).is_ok_and(|message| message.header().tc()) {
        answer = forward(consul, &query, Transport::Tcp).await.unwrap_or(answer);
    }
    let Ok(message) = Message::from_octets(&answer[..]) else { return Vec::new() };
    let records = message
        .answer()
        .into_iter()
        .flat_map(|section| section.limit_to::<AllRecordData<_, ParsedName<_>>>());
    let records = records.map_while(Result::ok).filter_map(|record| {
        let data = match record.data() {
            AllRecordData::A(it) => Data::Address(it.addr().into()),
            AllRecordData::Aaaa(it) => Data::Address(it.addr().into()),
            AllRecordData::Cname(it) => Data::Alias(it.cname().to_string()),
            _ => return None,
        };
        Some((record.owner().to_string(), data))
    });
    records.take(ADDRESSES_MAX).collect()
}
