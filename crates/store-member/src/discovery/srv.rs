//! Discovery of the initial members through SRV records in DNS (RFC 2782), and reverse lookups.
//!
//! ```text
//!   _etcd-server-ssl._tcp.DOMAIN    SRV records of members with https peer URLs
//!   _etcd-server._tcp.DOMAIN        SRV records of members with http peer URLs
//! ```

use std::net::IpAddr;
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use domain::base::iana::Rcode;
use domain::base::name::FromStrError;
use domain::base::wire::ParseError;
use domain::base::{Name, ParsedName, Rtype};
use domain::rdata;
use domain::resolv::StubResolver;
use domain::resolv::stub::conf::ResolvConf;
use thiserror::Error;

use crate::config::{DnsDiscovery, ServerConfig, Url};

type Srv = rdata::Srv<ParsedName<Bytes>>;

const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// Maximum number of name servers in use, as in the C library.
const SERVERS_MAX: usize = 3;
/// How often every name server is asked.
const ROUNDS: usize = 2;
/// Timeout for one answer.
const ANSWER_MS_MAX: u64 = 2000;

/// Why the SRV records of a domain are unknown.
#[derive(Debug, Error)]
#[error(
    "cannot look up the SRV records of {domain}: {source}; check the domain and this machine's name \
     servers"
)]
pub struct DnsError {
    domain: String,
    source: LookupError,
}

#[derive(Debug, Error)]
enum LookupError {
    #[error("the name is malformed: {0}")]
    Name(#[from] FromStrError),
    #[error("a name server did not answer: {0}")]
    NoAnswer(#[from] io::Error),
    #[error("a name server answered {0}")]
    Refused(Rcode),
    #[error("a name server sent a malformed answer: {0}")]
    Malformed(#[from] ParseError),
}

/// Returns a value for `--initial-cluster`. A failed lookup is no error if the other one finds
/// members.
pub(super) async fn members(
    config: &ServerConfig,
    discovery: &DnsDiscovery,
) -> Result<String, DnsError> {
    members_from(system_servers(), config, discovery).await
}

/// The names in the PTR records of an address; none if no name server knows any.
pub(crate) async fn reverse_names(address: IpAddr) -> Vec<String> {
    let mut servers = ResolvConf::new();
    // Callers repeat a lookup, so a warning would flood the log.
    let _ = servers.parse_file(RESOLVER_FILE);
    servers.finalize();
    reverse_names_from(servers, address).await
}

async fn reverse_names_from(mut servers: ResolvConf, address: IpAddr) -> Vec<String> {
    servers.options.timeout = Duration::from_millis(ANSWER_MS_MAX);
    for server in servers.servers.iter().take(SERVERS_MAX) {
        let server = ResolvConf { servers: vec![server.clone()], options: servers.options.clone() };
        if let Ok(found) = StubResolver::from_conf(server).lookup_addr(address).await
            && found.iter().next().is_some()
        {
            return found.iter().map(|name| name.to_string()).collect();
        }
    }
    Vec::new()
}

/// The system's name servers; the local one if there are none.
fn system_servers() -> ResolvConf {
    let mut servers = ResolvConf::new();
    if let Err(error) = servers.parse_file(RESOLVER_FILE) {
        tracing::warn!(
            %error,
            "cannot read all of {RESOLVER_FILE}; using the name servers before the error, or 127.0.0.1"
        );
    }
    servers.finalize();
    servers
}

async fn members_from(
    mut servers: ResolvConf,
    config: &ServerConfig,
    DnsDiscovery { domain, service }: &DnsDiscovery,
) -> Result<String, DnsError> {
    servers.servers.truncate(SERVERS_MAX);
    servers.options.timeout = Duration::from_millis(ANSWER_MS_MAX);
    let suffix = if service.is_empty() { String::new() } else { format!("-{service}") };
    let own = config.peer_urls(config.member);
    let (mut members, mut failure) = (Vec::new(), None);
    for (scheme, service) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        match look_up(&servers, &format!("_{service}{suffix}._tcp.{domain}")).await {
            Ok(targets) => {
                let url = |target: Srv| {
                    Url::parse(&format!("{scheme}://{}:{}", target.target(), target.port())).ok()
                };
                members.extend(targets.into_iter().filter_map(url));
            }
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) if members.is_empty() => {
            return Err(DnsError { domain: domain.clone(), source: error });
        }
        _ => {}
    }
    // Only the URLs count. The records have no names, so the other members get numbers.
    let named = members.iter().enumerate().map(|(number, url)| {
        let is_own = own.iter().any(|own| own.leads_to_same(url));
        let name = if is_own { config.name.clone() } else { format!("member-{number}") };
        format!("{name}={url}")
    });
    Ok(named.collect::<Vec<_>>().join(","))
}

/// Returns the SRV records of a name. None exist if the name does not.
async fn look_up(servers: &ResolvConf, name: &str) -> Result<Vec<Srv>, LookupError> {
    let name: Name<Vec<u8>> = name.parse()?;
    let mut failure = io::Error::from(io::ErrorKind::NotFound).into();
    // A resolver with several name servers returns the first failure, even if another server could
    // answer. So each server has a resolver of its own.
    for server in iter::repeat_n(&servers.servers, ROUNDS).flatten() {
        let server = ResolvConf { servers: vec![server.clone()], options: servers.options.clone() };
        match ask(server, &name).await {
            Err(error) => failure = error,
            found => return found,
        }
    }
    Err(failure)
}

async fn ask(server: ResolvConf, name: &Name<Vec<u8>>) -> Result<Vec<Srv>, LookupError> {
    let answer = StubResolver::from_conf(server).query((name, Rtype::SRV)).await?;
    match answer.header().rcode() {
        Rcode::NOERROR => {}
        Rcode::NXDOMAIN => return Ok(Vec::new()),
        code => return Err(LookupError::Refused(code)),
    }
    let records = answer.answer()?.limit_to_in::<Srv>();
    Ok(records.map(|record| record.map(|record| record.into_data())).collect::<Result<_, _>>()?)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use domain::base::{Message, MessageBuilder};
    use domain::resolv::stub::conf::{ServerConf, Transport};
    use tokio::net::UdpSocket;

    use super::*;
    use crate::config::Flags;

    const OWN: &str = "http://127.0.0.1:2";

    /// Answers queries for `a.test`, refuses those for `refused.test`, and knows no other name.
    fn answer(query: &[u8]) -> Vec<u8> {
        let query = Message::from_octets(query).expect("a query");
        let name = query.sole_question().expect("a question").into_qname();
        let (code, ports): (_, &[u16]) = match name.to_string().as_str() {
            "_etcd-server._tcp.a.test" => (Rcode::NOERROR, &[1, 2]),
            name if name.ends_with(".refused.test") => (Rcode::REFUSED, &[]),
            _ => (Rcode::NXDOMAIN, &[]),
        };
        let mut answer = MessageBuilder::new_vec().start_answer(&query, code).expect("an answer");
        for port in ports {
            // An address as the target, because a host name would be resolved.
            let target: Name<Vec<u8>> = "127.0.0.1".parse().expect("a name");
            answer.push((name, 9, rdata::Srv::new(0, 0, *port, target))).expect("space");
        }
        answer.finish()
    }

    fn refuse(query: &[u8]) -> Vec<u8> {
        let query = Message::from_octets(query).expect("a query");
        let answer = MessageBuilder::new_vec().start_answer(&query, Rcode::REFUSED);
        answer.expect("an answer").finish()
    }

    /// Starts a name server.
    async fn serve(answer: fn(&[u8]) -> Vec<u8>) -> SocketAddr {
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        let address = server.local_addr().expect("bound");
        tokio::spawn(async move {
            let mut query = [0; 512];
            while let Ok((length, from)) = server.recv_from(&mut query).await {
                let _ = server.send_to(&answer(&query[..length]), from).await;
            }
        });
        address
    }

    /// Looks up the members of a domain with name servers of this test. The first one refuses
    /// every query.
    async fn members_of(domain: &str) -> Result<String, DnsError> {
        let mut servers = ResolvConf::new();
        for address in [serve(refuse).await, serve(answer).await] {
            servers.servers.push(ServerConf::new(address, Transport::UdpTcp));
        }
        let flags = ["--name=me".to_owned(), format!("--initial-advertise-peer-urls={OWN}")];
        let flags = Flags::parse(flags, []).expect("flags");
        let config = ServerConfig::from_flags(&flags).expect("good flags");
        let discovery = DnsDiscovery { domain: domain.to_owned(), service: String::new() };
        members_from(servers, &config, &discovery).await
    }

    #[tokio::test]
    async fn the_records_become_the_initial_cluster() {
        let found = members_of("a.test").await.expect("an answer");
        assert_eq!(found, format!("member-0=http://127.0.0.1:1,me={OWN}"));
    }

    #[tokio::test]
    async fn a_missing_name_has_no_members_and_a_refused_lookup_is_an_error() {
        assert_eq!(members_of("missing.test").await.expect("an answer"), "");
        let error = members_of("refused.test").await.expect_err("refused").to_string();
        assert!(error.contains("refused.test: ") && error.contains("REFUSED"), "{error}");
        assert!(members_of("a..test").await.is_err());
    }

    #[tokio::test]
    async fn a_reverse_lookup_returns_every_name() {
        fn two_names(query: &[u8]) -> Vec<u8> {
            let query = Message::from_octets(query).expect("a query");
            let name = query.sole_question().expect("a question").into_qname();
            let answer = MessageBuilder::new_vec().start_answer(&query, Rcode::NOERROR);
            let mut answer = answer.expect("an answer");
            for target in ["a.test", "b.test"] {
                let target: Name<Vec<u8>> = target.parse().expect("a name");
                answer.push((name, 9, rdata::Ptr::new(target))).expect("space");
            }
            answer.finish()
        }
        let mut servers = ResolvConf::new();
        for address in [serve(refuse).await, serve(two_names).await] {
            servers.servers.push(ServerConf::new(address, Transport::UdpTcp));
        }
        assert_eq!(reverse_names_from(servers, [192, 0, 2, 1].into()).await, ["a.test", "b.test"]);
    }
}
