//! Containment and existence in `jsonb`.

use std::collections::BTreeSet;

use quorate_sql_types::json::{Kind, Node};
use quorate_sql_types::{Result, Value, work};

use crate::call::Call;
use crate::work::Work;

/// For so few elements, searching an array costs less than sorting it.
const SEARCHES_MAX: usize = 16;

pub(super) fn contains(whole: Node<'_>, part: Node<'_>) -> Result<Value> {
    // Only at the top does an array contain a bare scalar.
    if whole.kind() == Kind::Array && part.kind().is_scalar() {
        return Ok(whole.elements().any(|element| element == part).into());
    }
    covers(whole, part, &mut Work::default()).map(Value::from)
}

fn covers(whole: Node<'_>, part: Node<'_>, work: &mut Work) -> Result<bool> {
    work.spend(1 + whole.count() + whole.size() / Work::BYTES_PER_STEP)?;
    if whole.kind() != part.kind() || part.kind().is_scalar() {
        return Ok(whole == part);
    }
    // Both objects are sorted, so one pass finds all keys.
    let mut members = whole.members();
    for (key, wanted) in part.members() {
        match members.find(|(name, _)| *name == key) {
            Some((_, value)) if covers(value, wanted, work)? => {}
            _ => return Ok(false),
        }
    }
    let sorted = BTreeSet::from_iter(whole.elements().take_while(|_| part.count() > SEARCHES_MAX));
    for wanted in part.elements().filter(|wanted| !sorted.contains(wanted)) {
        let mut verdicts = whole.elements().map(|element| covers(element, wanted, work));
        if verdicts.find(|verdict| *verdict != Ok(false)).transpose()?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// For each text of the second argument, whether `?` finds it in the first.
pub(super) fn found_names<'a>(call: &Call<'a>) -> Result<impl Iterator<Item = bool> + use<'a>> {
    let names: BTreeSet<_> = work::collect(call.jsonb(0)?.names());
    let wanted = work::stepping(call.array(1)?.elements()).filter_map(Value::as_str);
    Ok(wanted.map(move |name| names.contains(name)))
}
