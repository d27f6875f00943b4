//! Compares the flags of a member with its data. Flags that were not given are not compared, because
//! the operator may have passed only some.

use std::collections::BTreeSet;

use quorate_net::description::Description;
use quorate_store_member::config::{Flags, ServerConfig, Url};
use quorate_store_member::{Inspection, any_leads_to_same, is_served};

use super::{Finding, limits};

/// The flags of a member, and what its data says about it.
struct Compared<'a> {
    flags: &'a Flags,
    config: &'a ServerConfig,
    data: &'a Inspection,
    own: &'a Description,
}

/// Finds the flags that contradict the data.
pub(super) fn examine(flags: &Flags, config: &ServerConfig, data: &Inspection) -> Vec<Finding> {
    let quota = |bytes| limits::quota(&"this member", data.used_bytes, bytes);
    let mut findings = Vec::from_iter(config.quota_bytes.and_then(quota));
    let Some(own) = data.members.get(&data.member) else {
        findings.push(Finding::warning(
            "this member is not in the member list of its own log",
            "if it has just joined, start it. If it was removed, it can never rejoin: add it again \
             (quorate member add), with an empty data directory",
        ));
        return findings;
    };
    let compared = Compared { flags, config, data, own };
    if let Some(finding) = compared.other_member() {
        // All other differences follow from this one.
        findings.push(finding);
        return findings;
    }
    findings.extend(compared.name());
    findings.extend(compared.peer_urls().or_else(|| compared.listening()));
    findings.extend(compared.client_urls());
    findings.extend(compared.initial_cluster());
    findings
}

/// `data` is `None` if it cannot be read, as that of a running member.
pub(super) fn forced(config: &ServerConfig, data: Option<&Inspection>) -> Option<Finding> {
    config.force_new_cluster.then(|| Finding {
        is_failure: data.is_some_and(|data| data.members.len() > 1),
        problem: "--force-new-cluster is on: its first start removes all other members".into(),
        remedy:
            "remove the flag, unless the majority is lost for good (docs/runbooks/store-recovery.md)"
                .into(),
    })
}

impl Compared<'_> {
    fn advertised(&self) -> Vec<Url> {
        self.config.peer_urls(self.config.member)
    }

    /// A start refuses this, too.
    fn other_member(&self) -> Option<Finding> {
        let (name, advertised) = (self.flags.text("name"), self.advertised());
        let fits = |member: &&Description| {
            name == Some(&member.name) || any_leads_to_same(&advertised, &member.peer_urls)
        };
        let other = self.data.members.values().find(fits).filter(|_| !fits(&self.own))?;
        let (other, own) = (listed(other), listed(self.own));
        Some(Finding::failure(
            format!("the flags are those of {other}, but the data is that of {own}"),
            "set --data-dir to the right directory, or correct --name and the peer URLs",
        ))
    }

    fn name(&self) -> Option<Finding> {
        let (given, known) = (self.flags.text("name")?, &self.own.name);
        (!known.is_empty() && given != known).then(|| {
            Finding::warning(
                format!("--name is {given}, but the data is that of {known}"),
                "correct --name or --data-dir, unless you want the next start to rename the member",
            )
        })
    }

    fn peer_urls(&self) -> Option<Finding> {
        let (given, known) = (self.advertised(), &self.own.peer_urls);
        (!given.is_empty() && !any_leads_to_same(&given, known)).then(|| {
            let (given, known, id) = (Url::list(&given), Url::list(known), self.data.member.0);
            Finding::warning(
                format!("the peer URLs in the flags are {given}, but the cluster uses {known}"),
                format!(
                    "correct --initial-advertise-peer-urls, or update the cluster: quorate member \
                     update {id:x} --peer-urls={given}"
                ),
            )
        })
    }

    fn listening(&self) -> Option<Finding> {
        let (given, known) = (self.flags.text("listen-peer-urls")?, &self.own.peer_urls);
        let is_reached = known.iter().any(|url| is_served(url, &self.config.listen_peer_urls));
        let known = Url::list(known);
        (!is_reached).then(|| {
            Finding::warning(
                format!("--listen-peer-urls is {given}, but other members connect to {known}"),
                "correct the flag, unless a proxy or a port mapping forwards their connections",
            )
        })
    }

    fn client_urls(&self) -> Option<Finding> {
        let (given, known) = (self.flags.text("advertise-client-urls")?, &self.data.client_urls);
        let advertised = &self.config.advertise_client_urls;
        let is_kept = advertised.iter().any(|url| known.contains(&url.to_string()));
        let known = known.join(",");
        (!known.is_empty() && !is_kept).then(|| {
            Finding::warning(
                format!("--advertise-client-urls is {given}, but the member list has {known}"),
                "correct the flag, or give the clients the new URLs",
            )
        })
    }

    /// Compares the other members; this one has its own findings.
    fn initial_cluster(&self) -> Option<Finding> {
        self.flags.text("initial-cluster")?;
        let given = self.config.peers().flat_map(|(id, _)| self.config.peer_urls(id));
        let known = self.data.members.values().flat_map(|member| member.peer_urls.clone());
        let of_other = |url: Url| (!self.own.peer_urls.contains(&url)).then(|| url.to_string());
        let given: BTreeSet<_> = given.filter_map(of_other).collect();
        let known: BTreeSet<_> = known.filter_map(of_other).collect();
        (given != known).then(|| {
            let members: Vec<_> = self.data.members.values().map(listed).collect();
            Finding::warning(
                "--initial-cluster lists other members than the data",
                format!(
                    "set it to {}. The member needs it to find its cluster if it loses its disk",
                    members.join(",")
                ),
            )
        })
    }
}

/// A member as `--initial-cluster` lists it.
fn listed(member: &Description) -> String {
    let urls = member.peer_urls.iter().map(|url| format!("{}={url}", member.name));
    urls.collect::<Vec<_>>().join(",")
}
