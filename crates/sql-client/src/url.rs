//! Splits a URL into parameters, and adds those of the environment.

use percent_encoding::percent_decode_str;

use crate::{PARAMETERS, Parameter, TargetError};

/// A parameter with its value.
pub(crate) struct Given {
    pub(crate) parameter: &'static Parameter,
    /// The keyword or the variable that the user has written.
    pub(crate) spelling: &'static str,
    pub(crate) value: String,
}

impl Given {
    pub(crate) fn by_keyword(keyword: &str, value: String) -> Result<Self, TargetError> {
        let parameter = Parameter::named(keyword).ok_or(TargetError::Unknown)?;
        Ok(Self { parameter, spelling: parameter.name(), value })
    }
}

/// Later ones take precedence. As in libpq, a variable counts only if the URL lacks its parameter.
pub(crate) fn read(
    url: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Vec<Given>, TargetError> {
    let own = split(url)?;
    let is_open =
        |parameter: &&Parameter| own.iter().all(|given| given.parameter.name() != parameter.name());
    let mut all = Vec::from_iter(PARAMETERS.iter().filter(is_open).filter_map(|parameter| {
        let spelling = parameter.variable?;
        let value = variable(spelling).filter(|value| !value.is_empty())?;
        Some(Given { parameter, spelling, value })
    }));
    all.extend(own);
    Ok(all)
}

fn split(url: &str) -> Result<Vec<Given>, TargetError> {
    let (scheme, rest) = url.trim().split_once("://").ok_or(TargetError::Syntax)?;
    if !["postgres", "postgresql"].contains(&scheme.to_ascii_lowercase().as_str()) {
        return Err(TargetError::Syntax);
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (login, servers) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (mut hosts, mut ports) = (Vec::new(), Vec::new());
    for server in servers.split(',') {
        let (host, port) = match server.strip_prefix('[') {
            Some(rest) => rest.split_once(']').ok_or(TargetError::Syntax)?,
            None => server.split_at(server.find(':').unwrap_or(server.len())),
        };
        hosts.push(host);
        ports.push(match port.strip_prefix(':') {
            Some(number) if number.bytes().all(|byte| byte.is_ascii_digit()) => number,
            None if port.is_empty() => port,
            _ => return Err(TargetError::Syntax),
        });
    }
    // Several hosts give a list of empty ports, so PGPORT does not count. libpq does the same.
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let mut pairs = vec![
        ("user", user),
        ("password", password),
        ("host", hosts.as_str()),
        ("port", ports.as_str()),
        ("dbname", database),
    ];
    pairs.retain(|(_, value)| !value.is_empty());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        pairs.push(pair.split_once('=').ok_or(TargetError::Syntax)?);
    }
    pairs.into_iter().map(|(keyword, value)| Given::by_keyword(keyword, decode(value)?)).collect()
}

fn decode(encoded: &str) -> Result<String, TargetError> {
    let text = percent_decode_str(encoded).decode_utf8().ok().filter(|it| !it.contains('\0'));
    text.map(Into::into).ok_or(TargetError::Syntax)
}
