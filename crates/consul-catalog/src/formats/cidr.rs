//! Networks in the notation `10.0.0.0/8`.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// A network such as `10.0.0.0/8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr(IpNet);

impl Cidr {
    /// An address without a prefix is a network of its own.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok().map(Self)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl<'de> Deserialize<'de> for Cidr {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| {
            D::Error::custom(format!("{text:?} is not a network such as 10.0.0.0/8"))
        })
    }
}

#[test]
fn a_network_contains_the_addresses_of_its_family_and_prefix() {
    for (network, inside, outside) in [
        ("10.1.2.3/8", "::ffff:10.255.0.1", "11.0.0.0"),
        ("10.0.0.1", "10.0.0.1", "10.0.0.2"),
        ("0.0.0.0/0", "1.2.3.4", "::1"),
        ("fe80::/10", "febf::1", "fec0::1"),
    ] {
        let contains =
            |address: &str| Cidr::parse(network).unwrap().contains(address.parse().unwrap());
        assert!(contains(inside) && !contains(outside), "{network}");
    }
    assert_eq!(["10.0.0.0/33", "10.0.0.0/", "a/8"].map(Cidr::parse), [None; 3]);
}
