//! Words this crate's messages for their readers. They are written for the server, and name its flags
//! and commands, which a program that embeds the library does not have.

use std::fmt::Display;

/// Who reads the messages of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// The operator of the server.
    #[default]
    Server,
    /// The operator of a program that embeds the library.
    Library,
}

struct Phrase {
    server: &'static str,
    library: &'static str,
}

/// Replaced in this order, so a phrase stands before its parts.
const PHRASES: &[Phrase] = &[
    Phrase {
        server: "--initial-cluster and --initial-cluster-token must be the same on both members, also \
             http or https in each URL; a member added to a running cluster needs \
             --initial-cluster-state existing; after a restore, start each member that was not \
             restored with an empty data directory",
        library: "give all founders the same list of peers, and start an added member with an empty \
             directory",
    },
    Phrase {
        server: "its URL is http: use https in --initial-cluster, or correct the URL that the cluster \
             has (quorate member update)",
        library: "this member does not: use TLS on all members, or on none",
    },
    Phrase { server: " and --initial-cluster-state existing", library: "" },
    Phrase {
        server: "the peer URLs in --initial-cluster",
        library: "the address and the list of peers",
    },
    Phrase {
        server: "peer's --initial-cluster has an https URL for this member",
        library: "peer uses TLS",
    },
    Phrase { server: "peer's --listen-peer-urls is https", library: "peer uses TLS" },
    Phrase { server: "set --listen-peer-urls to https", library: "use TLS" },
    Phrase {
        server: "set --peer-trusted-ca-file or --peer-auto-tls",
        library: "use TLS on all members, or on none",
    },
    Phrase {
        server: ", or give the peer --peer-skip-client-san-verification and no --peer-verify-identity",
        library: "",
    },
    Phrase {
        server: "; without --peer-verify-identity, it may also fit the caller's address, and \
             --peer-skip-client-san-verification skips the check",
        library: "",
    },
    Phrase { server: "--peer-cert-file", library: "the TLS certificate" },
    Phrase { server: "--peer-key-file", library: "the TLS key" },
    Phrase { server: "--peer-trusted-ca-file", library: "the TLS authority" },
    Phrase { server: "docs/runbooks/store-copies.md", library: "docs/embedding/operating.md" },
    Phrase { server: "docs/runbooks/two-clusters.md", library: "docs/embedding/operating.md" },
];

impl Audience {
    /// The message in the terms of this audience.
    pub fn reword(self, message: &(impl Display + ?Sized)) -> String {
        let phrases = if self == Self::Library { PHRASES } else { &[] };
        phrases
            .iter()
            .fold(message.to_string(), |text, phrase| text.replace(phrase.server, phrase.library))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// The lines of all files below `path`, without tests and comments. Continued strings are joined.
    fn source_lines(path: &Path) -> Vec<String> {
        if path.file_stem().is_some_and(|name| name == "tests") {
            return Vec::new();
        }
        if let Ok(entries) = fs::read_dir(path) {
            return entries.flat_map(|entry| source_lines(&entry.unwrap().path())).collect();
        }
        let source = fs::read_to_string(path).unwrap();
        let code = source.split("mod tests {").next().unwrap();
        let joined = String::from_iter(code.split("\\\n").map(str::trim_start));
        joined
            .lines()
            .map(str::trim)
            .filter(|line| !line.starts_with("//"))
            .map(From::from)
            .collect()
    }

    /// It reads the source, so that it also finds a new or changed message.
    #[test]
    fn no_message_of_the_transport_names_a_flag_to_the_library() {
        let lines = source_lines(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/transport"));
        assert!(lines.iter().any(|line| line.contains("--initial-cluster")));
        for line in lines {
            assert_eq!(Audience::Server.reword(&line), line);
            let line = Audience::Library.reword(&line);
            assert!(
                !["--", "quorate ", "docs/runbooks"].iter().any(|term| line.contains(term)),
                "{line}"
            );
        }
    }
}
