//! `consul tls`: certificates for agents, in the current directory.

use std::net::IpAddr;
use std::num::NonZeroU16;
use std::path::Path;
use std::time::Duration;

use quorate_certificates::consul::{FileNames, Holder, NewAuthority, NewCertificate};
use quorate_certificates::{CertificateError, Host};

use crate::frame::{Command, Context as _, Failure, Flag, Line, Outcome, output};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const DOMAIN: Flag = Flag::value("domain", "DOMAIN", "the cluster's DNS domain").default("consul");
const DAYS: Flag = Flag::value("days", "COUNT", "how many days it is valid");

const AUTHORITY: &[Flag] = &[
    DOMAIN,
    DAYS.default("1825"),
    Flag::value("common-name", "NAME", "its name, instead of a generated one"),
    Flag::value("cluster-id", "UUID", "add the URI spiffe://UUID.DOMAIN"),
    Flag::switch("name-constraint", "let it sign only names in the domain, and localhost"),
    Flag::value("additional-name-constraint", "DOMAIN", "another permitted domain; can repeat"),
];
const CERTIFICATE: &[Flag] = &[
    Flag::switch("server", "for a server"),
    Flag::switch("client", "for an agent that is not a server"),
    Flag::switch("cli", "for the command line"),
    DOMAIN,
    DAYS.default("365"),
    Flag::value("dc", "NAME", "the datacenter").default("dc1"),
    Flag::value("node", "NAME", "with -server, add the name NAME.server.DC.DOMAIN"),
    Flag::value("additional-dnsname", "NAME", "add a host name; can repeat"),
    Flag::value("additional-ipaddress", "ADDRESS", "add an IP address; can repeat"),
    Flag::value("ca", "FILE", "the authority's certificate").default("#DOMAIN#-agent-ca.pem"),
    Flag::value("key", "FILE", "the authority's key").default("#DOMAIN#-agent-ca-key.pem"),
];

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "tls ca create",
        summary: "Create a certificate authority for the agents",
        operands: "",
        details: "Writes DOMAIN-agent-ca.pem and DOMAIN-agent-ca-key.pem, unless one exists.",
        flags: &[AUTHORITY],
        run: create_authority,
    },
    Command {
        name: "tls cert create",
        summary: "Create a certificate for a server, an agent or the command line",
        operands: "",
        details: "Writes files such as dc1-server-consul-0.pem and dc1-server-consul-0-key.pem, \
            with the first free number.",
        flags: &[CERTIFICATE],
        run: create_certificate,
    },
];

fn create_authority(line: &Line) -> Outcome {
    let domain = name_part(line, "domain")?;
    let mut permitted_domains = Vec::new();
    if line.is_on("name-constraint") {
        for name in entries(line, "additional-name-constraint") {
            check_name("additional-name-constraint", name)?;
            permitted_domains.push(name);
        }
        permitted_domains.extend([domain, "localhost"]);
    } else if line.is_given("additional-name-constraint") {
        output::warn("Without -name-constraint, the authority can sign any name");
    }
    let authority = NewAuthority {
        domain,
        common_name: line.value("common-name"),
        cluster_id: line.value("cluster-id"),
        permitted_domains,
        lifetime: lifetime(line)?,
    };
    report(&authority.create(Path::new(".")).map_err(failure)?)
}

fn create_certificate(line: &Line) -> Outcome {
    let holder = match ["server", "client", "cli"].map(|flag| line.is_on(flag)) {
        [true, false, false] => Holder::Server,
        [false, true, false] => Holder::Client,
        [false, false, true] => Holder::Cli,
        _ => return Err(Failure::new("Please provide either -server, -client, or -cli")),
    };
    let (datacenter, domain) = (name_part(line, "dc")?, name_part(line, "domain")?);
    let mut additional_hosts = additional_hosts(line)?;
    if let Some(node) = line.value("node") {
        if holder != Holder::Server {
            return Err(Failure::new("-node requires -server"));
        }
        check_name("node", node)?;
        additional_hosts.push(Host::Name(format!("{node}.server.{datacenter}.{domain}")));
    }
    let file = |flag| line.required(flag).map(|path| path.replacen("#DOMAIN#", domain, 1));
    let authority = &FileNames { certificate: file("ca")?, key: file("key")? };
    let certificate = NewCertificate {
        authority,
        holder,
        datacenter,
        domain,
        additional_hosts,
        lifetime: lifetime(line)?,
    };
    let saved = certificate.create(Path::new(".")).map_err(failure)?;
    if holder == Holder::Server {
        output::line(
            "==> WARNING: A host with this certificate can join as a server, and read all",
        )?;
        output::line("    data and tokens. Copy it only to servers, and protect its key.")?;
    }
    output::line(format_args!("==> Using {} and {}", authority.certificate, authority.key))?;
    report(&saved)
}

fn additional_hosts(line: &Line) -> Result<Vec<Host>, Failure> {
    let mut hosts = Vec::new();
    for name in entries(line, "additional-dnsname") {
        check_name("additional-dnsname", name)?;
        hosts.push(Host::Name(name.to_owned()));
    }
    for address in entries(line, "additional-ipaddress") {
        let parsed = address.parse::<IpAddr>();
        hosts.push(Host::Address(
            parsed.context(format!("Invalid -additional-ipaddress {address:?}"))?,
        ));
    }
    Ok(hosts)
}

/// Scripts pass empty values for names that they do not need.
fn entries<'a>(line: &'a Line, flag: &str) -> Vec<&'a str> {
    line.values(flag).into_iter().map(str::trim).filter(|entry| !entry.is_empty()).collect()
}

/// A flag that becomes part of a host name and of a file name.
fn name_part<'a>(line: &'a Line, flag: &str) -> Result<&'a str, Failure> {
    let name = line.required(flag)?;
    // The setting `domain` often ends with a dot, which a certificate must not have.
    check_name(flag, name).map(|()| name.trim_end_matches('.'))
}

fn check_name(flag: &str, name: &str) -> Outcome {
    if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte)) {
        return Ok(());
    }
    Err(Failure::new(format!("Invalid -{flag} {name:?}: expected one host name, in ASCII")))
}

fn lifetime(line: &Line) -> Result<Duration, Failure> {
    let days = line
        .text("days")
        .parse::<NonZeroU16>()
        .map_err(|_| Failure::new("-days must be from 1 to 65535"))?;
    Ok(DAY * u32::from(days.get()))
}

fn report(saved: &FileNames) -> Outcome {
    output::line(format_args!("==> Saved {}\n==> Saved {}", saved.certificate, saved.key))
}

fn failure(error: CertificateError) -> Failure {
    match error {
        // Scripts that can run twice look for these words.
        CertificateError::Exists(path) => Failure::new(format!(
            "{} already exists.",
            path.file_name().unwrap_or_default().display()
        )),
        error => Failure::new(format!("Error creating the certificate: {error}")),
    }
}
