//! Compares the hosts in a certificate with the address that its owner calls from, by etcd's rules.
//!
//! | the certificate has | it fits if |
//! |---|---|
//! | no address and no name | always |
//! | an address | the caller has that address |
//! | a name | the name leads to the caller's address, or that address back to the name |
//! | `*.DOMAIN` | the caller's address leads back to a name at any depth below the domain |

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;
use x509_parser::extensions::GeneralName;

use super::verify::PeerCertificate;

/// Names of one certificate that are looked up.
const NAMES_MAX: usize = 256;
/// Lookups that run or are remembered. Each running lookup has a thread.
const LOOKUPS_MAX: usize = 256;
/// Unsuccessful lookups for one certificate, so that its owner leaves room for other peers.
const UNPROVEN_MAX: usize = 16;
/// A lookup can outlast its handshake. Its success must last until the caller's next attempt.
const SUCCESS_KEPT: Duration = Duration::from_secs(30);
/// Spares the name servers, but admits a peer soon after its records appear.
const FAILURE_KEPT: Duration = Duration::from_secs(1);

/// Looks up hosts. Its methods may block, and return nothing if they fail.
pub trait Resolver: Send + Sync {
    fn addresses_of(&self, name: &str) -> Vec<IpAddr>;
    /// The names have no dot at the end.
    fn names_of(&self, address: IpAddr) -> Vec<String>;
}

/// Whether a certificate is for the host at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Yes,
    No,
    /// A lookup had no answer, so the certificate may fit later.
    Unknown,
}

/// The addresses and names among the alternative names of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts {
    addresses: Vec<IpAddr>,
    names: Vec<String>,
}

impl Hosts {
    /// `None` if the certificate is malformed.
    pub fn of(certificate: &PeerCertificate) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate.0).ok()?;
        let (extension, mut hosts) = (parsed.subject_alternative_name().ok()?, Self::default());
        for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
            match *name {
                GeneralName::DNSName(name) => hosts.names.push(name.to_ascii_lowercase()),
                GeneralName::IPAddress(bytes) => {
                    let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                    let address = short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                    hosts.addresses.push(address.ok()?.to_canonical());
                }
                GeneralName::Invalid(..) => return None,
                _ => {}
            }
        }
        Some(hosts)
    }

    /// Blocks while it looks up names.
    pub fn fit(&self, address: IpAddr, resolver: &dyn Resolver) -> Fit {
        let address = address.to_canonical();
        if let Some(fit) = self.fit_without_lookup(address) {
            return fit;
        }
        let mut otherwise = Fit::No;
        for name in self.names.iter().filter(|name| domain_of(name).is_none()).take(NAMES_MAX) {
            let found = resolver.addresses_of(name);
            if found.iter().any(|found| found.to_canonical() == address) {
                return Fit::Yes;
            } else if found.is_empty() {
                otherwise = Fit::Unknown;
            }
        }
        let found = resolver.names_of(address);
        if found.iter().any(|found| self.covers(&found.to_ascii_lowercase())) {
            Fit::Yes
        } else if found.is_empty() && self.names.iter().any(|name| domain_of(name).is_some()) {
            Fit::Unknown
        } else {
            otherwise
        }
    }

    /// Whether the certificate names no host. It then fits every caller.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.names.is_empty()
    }

    fn fit_without_lookup(&self, address: IpAddr) -> Option<Fit> {
        if self.is_empty() || self.addresses.contains(&address) {
            return Some(Fit::Yes);
        }
        self.names.is_empty().then_some(Fit::No)
    }

    fn covers(&self, host: &str) -> bool {
        let covers = |name: &String| domain_of(name).map_or(name == host, |it| host.ends_with(it));
        self.names.iter().any(covers)
    }
}

/// The domain of a wildcard, with its leading dot.
fn domain_of(name: &str) -> Option<&str> {
    name.strip_prefix('*').filter(|domain| domain.starts_with('.'))
}

/// Judges callers. A lookup has its own thread, so that it delays only the callers that need it.
pub(crate) struct HostCheck {
    resolver: Arc<dyn Resolver>,
    lookups: Mutex<Vec<Lookup>>,
}

/// All connections of one certificate from one address share a lookup.
struct Lookup {
    hosts: Hosts,
    address: IpAddr,
    /// `None` while the lookup runs.
    outcome: watch::Receiver<Option<Outcome>>,
}

#[derive(Clone, Copy)]
struct Outcome {
    fits: bool,
    expires: Instant,
}

impl HostCheck {
    pub(super) fn new(resolver: Arc<dyn Resolver>) -> Self {
        Self { resolver, lookups: Mutex::default() }
    }

    /// Refuses a caller whose lookup takes longer than `patience`. That lookup continues.
    pub(crate) async fn admits(&self, hosts: Hosts, address: IpAddr, patience: Duration) -> bool {
        let address = address.to_canonical();
        if let Some(fit) = hosts.fit_without_lookup(address) {
            return fit == Fit::Yes;
        }
        let Some(mut outcome) = self.look_up(hosts, address) else { return false };
        let ended = timeout(patience, outcome.wait_for(Option::is_some)).await;
        ended.is_ok_and(|ended| ended.is_ok_and(|outcome| outcome.is_some_and(|it| it.fits)))
    }

    /// Joins a lookup, or begins one. `None` if there is no room.
    fn look_up(&self, hosts: Hosts, address: IpAddr) -> Option<watch::Receiver<Option<Outcome>>> {
        let mut lookups = self.lookups.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        lookups.retain(|lookup| lookup.outcome.borrow().is_none_or(|it| it.expires > now));
        let own = || lookups.iter().filter(|lookup| lookup.hosts == hosts);
        if let Some(lookup) = own().find(|lookup| lookup.address == address) {
            return Some(lookup.outcome.clone());
        }
        let unproven = own().filter(|lookup| lookup.outcome.borrow().is_none_or(|it| !it.fits));
        if lookups.len() >= LOOKUPS_MAX || unproven.count() >= UNPROVEN_MAX {
            return None;
        }
        let (report, outcome) = watch::channel(None);
        let (resolver, names) = (Arc::clone(&self.resolver), hosts.clone());
        let work = move || {
            let fits = names.fit(address, &*resolver) == Fit::Yes;
            let expires = Instant::now() + if fits { SUCCESS_KEPT } else { FAILURE_KEPT };
            report.send_replace(Some(Outcome { fits, expires }));
        };
        thread::Builder::new().name("peer-lookup".to_owned()).spawn(work).ok()?;
        lookups.push(Lookup { hosts, address, outcome: outcome.clone() });
        Some(outcome)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::RwLock;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use rcgen::{CertificateParams, KeyPair};
    use testkit_core::PATIENCE;

    use super::*;

    const CALLER: [u8; 4] = [127, 0, 0, 1];

    /// Knows `forward.test` and `slow.test` at the caller's address, `other.test` elsewhere, and two
    /// reverse names of the caller.
    #[derive(Default)]
    pub(crate) struct Zone {
        /// Lookups of `slow.test` wait for its writer.
        gate: RwLock<()>,
        slow_lookups: AtomicUsize,
    }

    impl Resolver for Zone {
        fn addresses_of(&self, name: &str) -> Vec<IpAddr> {
            if name == "slow.test" {
                self.slow_lookups.fetch_add(1, Ordering::Relaxed);
                drop(self.gate.read());
            }
            match name {
                "forward.test" | "slow.test" => vec![CALLER.into()],
                "other.test" => vec![[192, 0, 2, 7].into()],
                _ => Vec::new(),
            }
        }

        fn names_of(&self, address: IpAddr) -> Vec<String> {
            let names = ["reverse.test", "M0.deep.pods.test"].map(str::to_owned);
            names.into_iter().filter(|_| address == IpAddr::from(CALLER)).collect()
        }
    }

    fn hosts(names: &[&str]) -> Hosts {
        let names = Vec::from_iter(names.iter().map(|&name| name.to_owned()));
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
        Hosts::of(&PeerCertificate(certificate.der().clone())).unwrap()
    }

    #[test]
    fn a_certificate_fits_by_address_name_or_wildcard() {
        let cases: [(&[&str], Fit); 12] = [
            (&[], Fit::Yes),
            (&["192.0.2.7", "127.0.0.1"], Fit::Yes),
            (&["192.0.2.7"], Fit::No),
            (&["192.0.2.7", "missing.test", "Forward.test"], Fit::Yes),
            (&["reverse.test"], Fit::Yes),
            (&["*.deep.pods.test"], Fit::Yes),
            (&["*.pods.test"], Fit::Yes),
            (&["*.ods.test"], Fit::No),
            (&["*.reverse.test"], Fit::No),
            (&["other.test"], Fit::No),
            (&["missing.test"], Fit::Unknown),
            (&["other.test", "missing.test"], Fit::Unknown),
        ];
        for (names, fit) in cases {
            // A listener on all addresses sees the second form.
            for caller in ["127.0.0.1", "::ffff:127.0.0.1"] {
                let found = hosts(names).fit(caller.parse().unwrap(), &Zone::default());
                assert_eq!(found, fit, "{names:?} from {caller}");
            }
        }
        let nameless = IpAddr::from([192, 0, 2, 8]);
        assert_eq!(hosts(&["*.pods.test"]).fit(nameless, &Zone::default()), Fit::Unknown);
    }

    #[test]
    fn hanging_lookups_are_bounded_and_delay_no_other_peer() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let zone = Arc::new(Zone::default());
        let check = HostCheck::new(zone.clone());
        let admits = |hosts: &Hosts, address: [u8; 4], patience| {
            runtime.block_on(check.admits(hosts.clone(), address.into(), patience))
        };
        let (slow, closed) = (hosts(&["slow.test"]), zone.gate.write().unwrap());
        for last in [1, 1].into_iter().chain(2..2 * UNPROVEN_MAX as u8) {
            assert!(!admits(&slow, [127, 0, 0, last], Duration::ZERO));
        }
        assert_eq!(check.lookups.lock().unwrap().len(), UNPROVEN_MAX);
        assert!(admits(&hosts(&["forward.test"]), CALLER, PATIENCE));

        drop(closed);
        assert!(admits(&slow, CALLER, PATIENCE), "the late answer counts");
        assert!(zone.slow_lookups.load(Ordering::Relaxed) <= UNPROVEN_MAX);
    }
}
