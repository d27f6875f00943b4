//! The address field of a rule, and the clients that it covers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;

use dns_lookup::{AddrInfoHints, getaddrinfo, lookup_addr, lookup_host};
use if_addrs::{IfAddr, get_if_addrs};
use ipnet::IpNet;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::lines::Token;
use super::{Parsed, Undecided};

/// Each lookup of a name blocks a thread.
const LOOKUPS_MAX: usize = 8;
static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// The other end of a connection, as rules see it.
pub struct Remote {
    pub(super) address: IpAddr,
    pub(super) is_encrypted: bool,
    /// Set once a rule has needed it.
    pub(super) name: OnceLock<Option<String>>,
}

impl Remote {
    /// A client of IPv4 counts as such, even on a socket for IPv6.
    pub fn new(address: IpAddr, is_encrypted: bool) -> Self {
        Self { address: address.to_canonical(), is_encrypted, name: OnceLock::new() }
    }

    /// The owner of an address can give it any name, so the name must lead back to the address.
    pub(super) async fn look_up_name(&self) {
        let (address, turn) = (self.address, LOOKUPS.acquire().await);
        let lookup = spawn_blocking(move || {
            let _turn = turn;
            let name = lookup_addr(&address).ok()?;
            let is_confirmed = lookup_host(&name).ok()?.any(|found| found == address);
            is_confirmed.then(|| name.to_ascii_lowercase())
        });
        if let Ok(name) = lookup.await {
            self.name.get_or_init(|| name);
        }
    }
}

impl PartialEq for Remote {
    fn eq(&self, other: &Self) -> bool {
        self.address == other.address && self.is_encrypted == other.is_encrypted
    }
}

pub(super) enum Hosts {
    All,
    SameHost,
    SameNet,
    Network(Network),
    /// With a leading dot, it is a suffix.
    Name(String),
}

/// As in PostgreSQL, the mask can have gaps, which an [`IpNet`] cannot express.
#[derive(Clone, Copy)]
pub(super) struct Network {
    address: IpAddr,
    mask: IpAddr,
}

impl Network {
    fn contains(self, client: IpAddr) -> bool {
        let bits = |address| match address {
            IpAddr::V4(address) => u128::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits(),
        };
        client.is_ipv4() == self.address.is_ipv4()
            && (bits(client) ^ bits(self.address)) & bits(self.mask) == 0
    }
}

impl Hosts {
    /// An address without a slash has its mask in the next field.
    pub(super) fn parse(token: &Token, next_field: impl FnOnce() -> Parsed<Token>) -> Parsed<Self> {
        match token.keyword() {
            "all" => return Ok(Self::All),
            "samehost" => return Ok(Self::SameHost),
            "samenet" => return Ok(Self::SameNet),
            _ => {}
        }
        let text = &token.text;
        if let Some((host, length)) = text.split_once('/') {
            let address =
                numeric(host).ok_or_else(|| format!("a host name takes no mask: \"{text}\""))?;
            let mask = prefix_mask(address, length)
                .ok_or_else(|| format!("invalid CIDR mask in address \"{text}\""))?;
            return Ok(Self::Network(Network { address, mask }));
        }
        let Some(address) = numeric(text) else { return Ok(Self::Name(text.clone())) };
        let text = next_field()?.text;
        match numeric(&text) {
            Some(mask) if mask.is_ipv4() == address.is_ipv4() => {
                Ok(Self::Network(Network { address, mask }))
            }
            Some(_) => Err("IP address and mask do not match".into()),
            None => Err(format!("invalid IP mask \"{text}\": Name or service not known")),
        }
    }

    pub(super) fn contains(&self, remote: &Remote) -> Result<bool, Undecided> {
        Ok(match self {
            Self::All => true,
            Self::SameHost => own_networks()?.any(|own| own.address == remote.address),
            Self::SameNet => own_networks()?.any(|own| own.contains(remote.address)),
            Self::Network(network) => network.contains(remote.address),
            Self::Name(wanted) => {
                let wanted = wanted.to_ascii_lowercase();
                let name = remote.name.get().ok_or(Undecided::NeedsName)?.as_ref();
                name.is_some_and(|name| {
                    *name == wanted || wanted.starts_with('.') && name.ends_with(&wanted)
                })
            }
        })
    }

    pub(super) fn address(&self) -> String {
        match self {
            Self::All => "all".into(),
            Self::SameHost => "samehost".into(),
            Self::SameNet => "samenet".into(),
            Self::Network(network) => network.address.to_string(),
            Self::Name(name) => name.clone(),
        }
    }

    pub(super) fn netmask(&self) -> Option<String> {
        if let Self::Network(network) = self { Some(network.mask.to_string()) } else { None }
    }
}

/// Like PostgreSQL, this takes the C library's forms, such as `0` and `fe80::1%lo`. It asks no server.
fn numeric(text: &str) -> Option<IpAddr> {
    let hints = AddrInfoHints { flags: libc::AI_NUMERICHOST, ..AddrInfoHints::default() };
    Some(getaddrinfo(Some(text), None, Some(hints)).ok()?.next()?.ok()?.sockaddr.ip())
}

fn prefix_mask(address: IpAddr, length: &str) -> Option<IpAddr> {
    Some(IpNet::new(address, length.parse().ok()?).ok()?.netmask())
}

fn own_networks() -> Result<impl Iterator<Item = Network>, Undecided> {
    let interfaces = get_if_addrs().map_err(|error| {
        Undecided::Failed(format!("error enumerating network interfaces: {error}"))
    })?;
    Ok(interfaces.into_iter().map(|interface| {
        // An interface without a mask must not cover all addresses.
        let mask = match &interface.addr {
            IfAddr::V4(own) if own.netmask.is_unspecified() => Ipv4Addr::BROADCAST.into(),
            IfAddr::V6(own) if own.netmask.is_unspecified() => {
                Ipv6Addr::from_bits(u128::MAX).into()
            }
            IfAddr::V4(own) => own.netmask.into(),
            IfAddr::V6(own) => own.netmask.into(),
        };
        Network { address: interface.ip(), mask }
    }))
}
