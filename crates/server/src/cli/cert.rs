//! `quorate cert ...`: certificates for members, clients and browsers.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use quorate_certificates::{CertificateError, Directory, Host, Name, Purpose, Summary};

use super::{complain, counted, say, units};
use crate::printing::table;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const YEAR: Duration = DAY.saturating_mul(365);
const AUTHORITY_LIFETIME: Duration = YEAR.saturating_mul(10);
/// Apple's systems refuse the certificate of a server that lasts more than 825 days.
const LIFETIME: Duration = YEAR.saturating_mul(2);
const LIFETIME_MAX: Duration = YEAR.saturating_mul(100);

#[derive(Debug, Args)]
pub(super) struct CertArguments {
    /// Directory of the certificates and keys.
    #[arg(long, value_name = "DIRECTORY", default_value = "tls", global = true)]
    dir: PathBuf,
    #[command(subcommand)]
    command: CertCommand,
}

#[derive(Debug, Subcommand)]
enum CertCommand {
    /// Create the two authorities that sign all other certificates
    ///
    /// Clients trust ca.pem. Members use peer-ca.pem among themselves, so that a client cannot
    /// pose as a member. Keep ca.key and peer-ca.key to yourself.
    #[command(visible_alias = "ca", verbatim_doc_comment)]
    Authority(Lifetime),
    /// Create the certificates of a member: NAME.pem for clients, NAME-peer.pem for members
    ///
    /// For example:
    ///
    ///   quorate cert member m1 10.0.0.1 m1.example.com
    #[command(verbatim_doc_comment)]
    Member {
        /// Name of the member.
        name: Name,
        /// Every host name and address at which clients or other members reach it.
        #[arg(required = true, value_name = "HOST", value_delimiter = ',')]
        hosts: Vec<Host>,
        #[command(flatten)]
        lifetime: Lifetime,
    },
    /// Create the certificate of a client: USER.pem.
    Client(User),
    /// Pack the certificate of a client for a browser: USER.p12
    ///
    /// Creates the certificate if it is missing, and prints the password of the file.
    #[command(verbatim_doc_comment)]
    Browser(User),
    /// List the certificates, and when they expire.
    #[command(visible_alias = "ls")]
    List,
    /// Extend certificates, with the same keys and names
    ///
    /// The previous certificate stays beside the new one, as NAME.pem.1, NAME.pem.2 and so on.
    #[command(verbatim_doc_comment)]
    Renew {
        /// Members, users, ca or peer-ca [default: all members and users].
        #[arg(value_name = "NAME")]
        names: Vec<Name>,
        /// Renew only certificates that expire within this time, such as 30d.
        #[arg(long, value_name = "DURATION", value_parser = days)]
        expiring_within: Option<Duration>,
        #[command(flatten)]
        lifetime: Lifetime,
    },
}

#[derive(Debug, Args)]
struct User {
    /// The user as which the client acts.
    user: Name,
    #[command(flatten)]
    lifetime: Lifetime,
}

#[derive(Debug, Args)]
struct Lifetime {
    /// Time until the certificate expires, such as 90d [default: 2y; for an authority 10y].
    #[arg(long, value_name = "DURATION", value_parser = days)]
    valid_for: Option<Duration>,
}

impl Lifetime {
    fn of(&self, purpose: Purpose) -> Duration {
        self.valid_for.unwrap_or(match purpose {
            Purpose::Authority => AUTHORITY_LIFETIME,
            Purpose::Member | Purpose::Client => LIFETIME,
        })
    }
}

fn days(text: &str) -> Result<Duration, &'static str> {
    let duration = units::duration(text, DAY).filter(|it| !it.is_zero() && *it <= LIFETIME_MAX);
    duration.ok_or("expected a number of days, or a duration such as 12h, 90d or 2y, up to 100y")
}

pub(super) fn run(CertArguments { dir, command }: CertArguments) -> Result<(), CertificateError> {
    let directory = Directory::new(dir);
    let created = match command {
        CertCommand::Authority(lifetime) => {
            directory.create_authorities(lifetime.of(Purpose::Authority))?
        }
        CertCommand::Member { name, hosts, lifetime } => {
            directory.create_member(&name, &hosts, lifetime.of(Purpose::Member))?
        }
        CertCommand::Client(User { user, lifetime }) => {
            directory.create_client(&user, lifetime.of(Purpose::Client))?
        }
        CertCommand::Browser(user) => return pack(&directory, &user),
        CertCommand::List => return readable(&directory).map(|all| say(list(&all))),
        CertCommand::Renew { names, expiring_within, lifetime } => {
            let mut selected = select(&directory, &names)?;
            let now = SystemTime::now();
            selected.retain(|it| expiring_within.is_none_or(|within| it.expires <= now + within));
            return renew(&directory, &selected, &lifetime);
        }
    };
    print_created(&created);
    Ok(())
}

fn print_created(created: &[Summary]) {
    for Summary { path, expires, .. } in created {
        let (certificate, key) = (path.display(), path.with_extension("key"));
        let until = expires.date();
        say(format_args!("Created {certificate} and {}, valid until {until}\n", key.display()));
    }
}

fn pack(directory: &Directory, User { user, lifetime }: &User) -> Result<(), CertificateError> {
    let path = directory.certificate(&user.to_string());
    if !path.exists() {
        print_created(&directory.create_client(user, lifetime.of(Purpose::Client))?);
    } else if lifetime.valid_for.is_some() {
        let problem = "it exists: remove --valid-for, or use it with `quorate cert renew`";
        return Err(CertificateError::Unusable { path, problem });
    }
    let file = directory.create_browser_file(user)?;
    say(format_args!(
        "Created {}. Import it into the browser as your certificate, and {} as an authority.\n\
         Password: {}\n",
        file.path.display(),
        file.authority.display(),
        file.password
    ));
    Ok(())
}

/// The certificates of the directory. Warns of files that have none.
fn readable(directory: &Directory) -> Result<Vec<Summary>, CertificateError> {
    let all = directory.list()?.into_iter();
    Ok(all.filter_map(|read| read.inspect_err(|error| complain("cert", error)).ok()).collect())
}

/// The certificates of these names, authorities first: no certificate outlasts its authority.
fn select(directory: &Directory, names: &[Name]) -> Result<Vec<Summary>, CertificateError> {
    let mut selected = Vec::new();
    if names.is_empty() {
        selected = readable(directory)?;
        selected.retain(|summary| summary.purpose != Purpose::Authority);
    }
    for name in names {
        let summary = Summary::read(&directory.certificate(&name.to_string()))?;
        let for_peers = directory.certificate(&format!("{name}-peer"));
        if summary.purpose == Purpose::Member && for_peers.exists() {
            selected.push(Summary::read(&for_peers)?);
        }
        selected.push(summary);
    }
    selected.sort_by_key(|it| (it.purpose != Purpose::Authority, it.path.clone()));
    selected.dedup_by_key(|summary| summary.path.clone());
    Ok(selected)
}

fn renew(
    directory: &Directory,
    selected: &[Summary],
    lifetime: &Lifetime,
) -> Result<(), CertificateError> {
    if selected.is_empty() {
        say("No certificate needs to be renewed\n");
    }
    for Summary { path, purpose, .. } in selected {
        let (lifetime, now) = (lifetime.of(*purpose), SystemTime::now());
        let expires = directory.renew(path, lifetime)?.expires;
        say(format_args!("Renewed {}, valid until {}\n", path.display(), expires.date()));
        if expires + DAY < now + lifetime {
            complain("cert", "its authority expires then: run `quorate cert renew ca peer-ca`");
        }
        let packed = path.with_extension("p12");
        if packed.exists() {
            let remedy = "delete it, and run `quorate cert browser` again";
            complain(
                "cert",
                format_args!("{} has the old certificate: {remedy}", packed.display()),
            );
        }
    }
    Ok(())
}

fn list(all: &[Summary]) -> String {
    let mut rows = vec![["FILE", "KIND", "NAME", "EXPIRES", "LEFT", "HOSTS"].map(str::to_owned)];
    for Summary { path, purpose, name, hosts, expires, .. } in all {
        let left = Duration::try_from(*expires - SystemTime::now());
        let days = |left: Duration| counted((left.as_secs() / DAY.as_secs()) as usize, "day");
        rows.push([
            path.display().to_string(),
            purpose.to_string(),
            name.clone(),
            expires.date().to_string(),
            left.map_or_else(|_| "expired".to_owned(), days),
            hosts.iter().map(Host::to_string).collect::<Vec<_>>().join(","),
        ]);
    }
    table(&rows)
}
