//! Functions of `inet` and `cidr`.

use std::net::{Ipv4Addr, Ipv6Addr};

use quorate_sql_types::inverted::Operator;
use quorate_sql_types::{Inet, Result, SqlError, Type, Value, text};

use crate::call::Call;
use crate::registry::{Definition, Role, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("<<(inet, inet)", |c| Ok(holds_smaller(c.inet(1)?, c.inet(0)?).into()))
        .role(Role::Search(Operator::Subnet)),
    scalar("<<=", |c| Ok(holds(c.inet(1)?, c.inet(0)?).into()))
        .role(Role::Search(Operator::Subnet)),
    scalar(">>(inet, inet)", |c| Ok(holds_smaller(c.inet(0)?, c.inet(1)?).into()))
        .role(Role::Search(Operator::Supernet)),
    scalar(">>=", |c| Ok(holds(c.inet(0)?, c.inet(1)?).into()))
        .role(Role::Search(Operator::Supernet)),
    scalar("&&(inet|cidr, ..)", |c| {
        Ok((holds(c.inet(0)?, c.inet(1)?) || holds(c.inet(1)?, c.inet(0)?)).into())
    })
    .cheap()
    .role(Role::Search(Operator::Overlaps)),
    scalar("~(inet|cidr, ..)", |c| c.inet(0).map(|it| it.with_bits(!it.bits()).into())),
    scalar("&(inet|cidr, ..)", |c| {
        both(c).map(|[short, long]| long.with_bits(short.bits() & long.bits()).into())
    })
    .cheap(),
    scalar("|(inet|cidr, ..)", |c| {
        both(c).map(|[short, long]| long.with_bits(short.bits() | long.bits()).into())
    })
    .cheap(),
    scalar("+(int8, inet)", |c| add(c.inet(1)?, c.int(0)?)).cheap(),
    scalar("+(inet|cidr, ..)", |c| add(c.inet(0)?, c.int(1)?)).cheap(),
    scalar("-(inet, int8)", |c| add(c.inet(0)?, c.int(1)?.wrapping_neg())).cheap(),
    scalar("-(inet, inet)", |c| {
        both(c)?;
        let distance = c.inet(0)?.bits().wrapping_sub(c.inet(1)?.bits()) as i128;
        i64::try_from(distance).map(Value::from).map_err(|_| SqlError::out_of_range("result is"))
    })
    .cheap(),
    scalar("abbrev(cidr)", |c| Ok(abbreviate(c.inet(0)?).into())),
    scalar("abbrev(inet)", |c| Ok(text::to_string(c.value(0)?, Type::INET, c.context)?.into())),
    scalar("host(inet|cidr, ..)", |c| Ok(c.inet(0)?.host().into())),
    scalar("family(inet|cidr, ..)", |c| Ok(if c.inet(0)?.width() == 32 { 4 } else { 6 }.into())),
    scalar("masklen(inet|cidr, ..)", |c| Ok(i64::from(c.inet(0)?.prefix()).into())),
    scalar("network(inet|cidr, ..)", |c| Ok(c.inet(0)?.network().into())),
    scalar("broadcast(inet|cidr, ..)", |c| {
        c.inet(0).map(|it| it.with_bits(it.bits() | it.host_mask()).into())
    }),
    scalar("hostmask(inet|cidr, ..)", |c| {
        c.inet(0).map(|it| it.with_bits(it.host_mask()).with_prefix(it.width()).into())
    }),
    scalar("netmask(inet|cidr, ..)", |c| {
        c.inet(0).map(|it| it.with_bits(!it.host_mask()).with_prefix(it.width()).into())
    }),
    scalar("set_masklen(inet|cidr, ..)", |c| {
        let (inet, length) = (c.inet(0)?, c.int(1)?);
        let prefix = if length == -1 { Some(inet.width()) } else { length.try_into().ok() };
        let invalid = || SqlError::invalid_parameter(format!("invalid mask length: {length}"));
        c.cast(prefix.and_then(|it| inet.with_prefix(it)).ok_or_else(invalid)?.into(), Type::INET)
    }),
    scalar("inet_same_family(inet|cidr, ..)", |c| Ok(both(c).is_ok().into())),
    scalar("inet_merge(inet|cidr, ..)", |c| {
        let [short, long] = both(c)?;
        let mut wider = (0..=short.prefix()).filter_map(|prefix| short.with_prefix(prefix));
        Ok(wider.rfind(|network| holds(*network, long)).map(Inet::network).into())
    }),
];

fn holds(network: Inet, part: Inet) -> bool {
    network.prefix() <= part.prefix()
        && part.with_prefix(network.prefix()).map(Inet::network) == Some(network.network())
}

fn holds_smaller(network: Inet, part: Inet) -> bool {
    network.prefix() < part.prefix() && holds(network, part)
}

/// Two arguments of one family, the shorter prefix first.
fn both(call: &Call<'_>) -> Result<[Inet; 2]> {
    let (a, b) = (call.inet(0)?, call.inet(1)?);
    if a.width() != b.width() {
        return Err(SqlError::invalid_parameter(
            "cannot combine addresses from different families",
        ));
    }
    Ok(if a.prefix() <= b.prefix() { [a, b] } else { [b, a] })
}

fn add(inet: Inet, offset: i64) -> Result<Value> {
    let sum = inet
        .bits()
        .checked_add_signed(offset.into())
        .filter(|sum| inet.with_bits(*sum).bits() == *sum);
    Ok(inet.with_bits(sum.ok_or_else(|| SqlError::out_of_range("result is"))?).into())
}

/// Leaves out the groups after the prefix.
fn abbreviate(network: Inet) -> String {
    let (bits, prefix) = (network.bits(), usize::from(network.prefix()));
    let dotted = |count: usize| {
        Ipv4Addr::from_bits(bits as u32).octets().map(|it| it.to_string())[..count].join(".")
    };
    let groups = &Ipv6Addr::from_bits(bits).segments()[..prefix.div_ceil(16).max(2)];
    let hex = |groups: &[u16]| Vec::from_iter(groups.iter().map(|it| format!("{it:x}"))).join(":");
    let zeros = |at: usize| groups[at..].iter().take_while(|group| **group == 0).count();
    let gap = (0..groups.len()).rev().max_by_key(|at| zeros(*at)).unwrap_or(0);
    let embedded = || dotted(prefix.saturating_sub(96).div_ceil(8).max(2));
    let address = match groups {
        _ if network.width() == 32 => dotted(prefix.div_ceil(8).max(1)),
        [0, 0, 0, 0, 0, 0, 1..=u16::MAX, ..] => format!("::{}", embedded()),
        [0, 0, 0, 0, 0, 0xFFFF, _, ..] => format!("::ffff:{}", embedded()),
        _ if zeros(gap) == 0 => hex(groups),
        _ => format!("{}::{}", hex(&groups[..gap]), hex(&groups[gap + zeros(gap)..])),
    };
    format!("{address}/{prefix}")
}
