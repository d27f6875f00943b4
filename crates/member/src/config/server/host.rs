//! The address of this machine, for members that listen on all addresses and do not say where others
//! reach them.

use std::ffi::CStr;
use std::net::Ipv4Addr;
use std::ptr;

/// The kernel's IPv4 routes. Numbers are hexadecimal.
const ROUTES: &str = "/proc/net/route";
/// The flag of a usable route.
const UP: u32 = 1;

/// The first IPv4 address of the interface that leads out of this machine. `None` if no route does.
pub fn own_address() -> Option<Ipv4Addr> {
    let routes = std::fs::read_to_string(ROUTES).ok()?;
    address_of(default_interface(&routes)?)
}

/// The interface of the default route. If there are several, the one with the smallest metric.
fn default_interface(routes: &str) -> Option<&str> {
    let defaults = routes.lines().skip(1).filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [interface, target, _gateway, flags, _, _, metric, mask, ..] = columns[..] else {
            return None;
        };
        let is_up = u32::from_str_radix(flags, 16).ok()? & UP != 0;
        let is_default = [target, mask].iter().all(|number| number.bytes().all(|c| c == b'0'));
        (is_up && is_default).then_some((metric.parse::<u32>().ok()?, interface))
    });
    defaults.min_by_key(|&(metric, _)| metric).map(|(_, interface)| interface)
}

/// The first IPv4 address of an interface.
fn address_of(interface: &str) -> Option<Ipv4Addr> {
    let mut first = ptr::null_mut();
    // SAFETY: it stores the start of a list in `first`, or fails and stores nothing.
    if unsafe { libc::getifaddrs(&mut first) } != 0 {
        return None;
    }
    let mut found = None;
    let mut next = first;
    // SAFETY: the elements of the list, their names and addresses are valid until `freeifaddrs`, and
    // an address of the family AF_INET is a `sockaddr_in`.
    unsafe {
        while let (Some(entry), None) = (next.as_ref(), found) {
            next = entry.ifa_next;
            let is_named = CStr::from_ptr(entry.ifa_name).to_bytes() == interface.as_bytes();
            if let Some(address) = entry.ifa_addr.as_ref()
                && is_named
                && i32::from(address.sa_family) == libc::AF_INET
            {
                let address = entry.ifa_addr.cast::<libc::sockaddr_in>().read_unaligned();
                found = Some(Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr)));
            }
        }
        libc::freeifaddrs(first);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_with_the_smallest_metric_counts() {
        let table = |lines: &[&str]| {
            let title = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\n";
            format!("{title}{}", lines.join("\n"))
        };
        let wifi = "wlan0\t00000000\t0100A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0";
        let cable = "eth0\t00000000\t0101A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0";
        let local = "docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0";
        let half = "tun0\t00000000\t0100A8C0\t0003\t0\t0\t0\t00000080\t0\t0\t0";
        let down = "eth1\t00000000\t0100A8C0\t0000\t0\t0\t0\t00000000\t0\t0\t0";
        assert_eq!(default_interface(&table(&[local, half, wifi, cable, down])), Some("eth0"));
        assert_eq!(default_interface(&table(&[wifi])), Some("wlan0"));
        assert_eq!(default_interface(&table(&[local, half, down])), None);
        assert_eq!(default_interface(""), None);
    }

    #[test]
    fn an_interface_has_its_first_address() {
        assert_eq!(address_of("lo"), Some(Ipv4Addr::LOCALHOST));
        assert_eq!(address_of("no such interface"), None);
    }
}
