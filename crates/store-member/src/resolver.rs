//! Looks up the hosts in the certificates of peers.
//!
//! A pod has a reverse name for each of its services, and a wildcard may cover any of them. The C
//! library returns only the first, so reverse lookups read the file of hosts and DNS, as Go does.

use std::net::{IpAddr, ToSocketAddrs as _};

use quorate_net::tls::Resolver;

use crate::discovery::reverse_names;

const HOSTS_FILE: &str = "/etc/hosts";

/// The name service of this machine.
pub(crate) struct SystemResolver;

impl Resolver for SystemResolver {
    fn addresses_of(&self, name: &str) -> Vec<IpAddr> {
        (name, 0).to_socket_addrs().into_iter().flatten().map(|found| found.ip()).collect()
    }

    fn names_of(&self, address: IpAddr) -> Vec<String> {
        let listed = names_in(&std::fs::read_to_string(HOSTS_FILE).unwrap_or_default(), address);
        if !listed.is_empty() {
            return listed;
        }
        crate::new_runtime().map(|it| it.block_on(reverse_names(address))).unwrap_or_default()
    }
}

fn names_in(hosts: &str, address: IpAddr) -> Vec<String> {
    let lines = hosts.lines().filter_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        (words.next()?.parse() == Ok(address)).then_some(words)
    });
    lines.flatten().map(|name| name.trim_end_matches('.').to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_all_its_names_in_the_file_of_hosts() {
        let hosts = "# 10.0.0.1 no\n10.0.0.1 a.test. a # no\n\n10.0.0.2 no\n10.0.0.1\tb.test\n";
        assert_eq!(names_in(hosts, [10, 0, 0, 1].into()), ["a.test", "a", "b.test"]);
    }
}
