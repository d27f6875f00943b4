//! All that libpq 18 takes from a URL or from the environment, and what this client does with it.
//!
//! Whatever chooses a target, limits access or changes answers is obeyed or refused.

use Class::{Obeyed, Refused, Tunes};

/// What this client does with a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Obeyed,
    /// The exceptions ask for what this client does anyway.
    Refused {
        except: &'static [&'static str],
    },
    /// It has no effect. At worst, a login fails that libpq would have completed.
    Tunes,
}

/// A keyword of URLs, a variable, or both.
#[derive(Debug)]
pub struct Parameter {
    pub keyword: Option<&'static str>,
    pub variable: Option<&'static str>,
    pub class: Class,
}

const ALWAYS_REFUSED: Class = Refused { except: &[] };

/// If two variables set the same thing, the later one wins.
#[rustfmt::skip]
pub static PARAMETERS: &[Parameter] = &[
    both("host", "PGHOST", Obeyed),
    both("hostaddr", "PGHOSTADDR", Obeyed),
    both("port", "PGPORT", Obeyed),
    both("dbname", "PGDATABASE", Obeyed),
    both("user", "PGUSER", Obeyed),
    both("password", "PGPASSWORD", Obeyed),
    both("options", "PGOPTIONS", Obeyed),
    both("application_name", "PGAPPNAME", Obeyed),
    both("connect_timeout", "PGCONNECT_TIMEOUT", Obeyed),
    both("target_session_attrs", "PGTARGETSESSIONATTRS", Obeyed),
    both("channel_binding", "PGCHANNELBINDING", Obeyed),
    keyword("ssl", Obeyed),
    both("requiressl", "PGREQUIRESSL", Obeyed),
    both("sslmode", "PGSSLMODE", Obeyed),
    both("sslrootcert", "PGSSLROOTCERT", Obeyed),
    both("sslcert", "PGSSLCERT", Obeyed),
    both("sslkey", "PGSSLKEY", Obeyed),
    variable("PGTZ", Obeyed),
    variable("PGDATESTYLE", Obeyed),

    both("service", "PGSERVICE", ALWAYS_REFUSED),
    both("require_auth", "PGREQUIREAUTH", ALWAYS_REFUSED),
    both("sslcrl", "PGSSLCRL", ALWAYS_REFUSED),
    both("sslcrldir", "PGSSLCRLDIR", ALWAYS_REFUSED),
    keyword("sslpassword", ALWAYS_REFUSED),
    keyword("sslkeylogfile", ALWAYS_REFUSED),
    keyword("scram_client_key", ALWAYS_REFUSED),
    keyword("scram_server_key", ALWAYS_REFUSED),
    keyword("oauth_issuer", ALWAYS_REFUSED),
    keyword("oauth_client_id", ALWAYS_REFUSED),
    keyword("oauth_client_secret", ALWAYS_REFUSED),
    keyword("oauth_scope", ALWAYS_REFUSED),
    keyword("replication", Refused { except: &["false", "off", "no", "0"] }),
    both("client_encoding", "PGCLIENTENCODING", Refused { except: &["UTF8", "UTF-8"] }),
    both("gssencmode", "PGGSSENCMODE", Refused { except: &["disable", "prefer"] }),
    both("sslcertmode", "PGSSLCERTMODE", Refused { except: &["allow"] }),
    both("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Refused { except: &["TLSv1", "TLSv1.1", "TLSv1.2"] }),
    both("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Refused { except: &["TLSv1.3"] }),
    both("min_protocol_version", "PGMINPROTOCOLVERSION", Refused { except: &["3.0"] }),

    keyword("fallback_application_name", Tunes),
    keyword("keepalives", Tunes),
    keyword("keepalives_count", Tunes),
    keyword("keepalives_idle", Tunes),
    keyword("keepalives_interval", Tunes),
    keyword("tcp_user_timeout", Tunes),
    both("load_balance_hosts", "PGLOADBALANCEHOSTS", Tunes),
    both("max_protocol_version", "PGMAXPROTOCOLVERSION", Tunes),
    both("passfile", "PGPASSFILE", Tunes),
    both("sslcompression", "PGSSLCOMPRESSION", Tunes),
    both("sslnegotiation", "PGSSLNEGOTIATION", Tunes),
    both("sslsni", "PGSSLSNI", Tunes),
    variable("PGGEQO", Tunes),
    variable("PGLOCALEDIR", Tunes),
    // These apply only to Unix sockets, GSSAPI, OAuth and services, which this client refuses.
    both("requirepeer", "PGREQUIREPEER", Tunes),
    both("krbsrvname", "PGKRBSRVNAME", Tunes),
    both("gsslib", "PGGSSLIB", Tunes),
    both("gssdelegation", "PGGSSDELEGATION", Tunes),
    variable("PGOAUTHDEBUG", Tunes),
    variable("PGSERVICEFILE", Tunes),
    variable("PGSYSCONFDIR", Tunes),
];

impl Parameter {
    pub(crate) fn named(keyword: &str) -> Option<&'static Self> {
        PARAMETERS.iter().find(|parameter| parameter.keyword == Some(keyword))
    }

    /// Its keyword, or else its variable.
    pub(crate) fn name(&self) -> &'static str {
        self.keyword.or(self.variable).unwrap_or_default()
    }
}

const fn both(keyword: &'static str, variable: &'static str, class: Class) -> Parameter {
    Parameter { keyword: Some(keyword), variable: Some(variable), class }
}

const fn keyword(name: &'static str, class: Class) -> Parameter {
    Parameter { keyword: Some(name), variable: None, class }
}

const fn variable(name: &'static str, class: Class) -> Parameter {
    Parameter { keyword: None, variable: Some(name), class }
}
