//! Rewrites the rarer forms of rules that Consul accepts: keywords with capitals, empty levels, and
//! repeated names.
//!
//! A member or agent drops a stored policy that it cannot parse, with all its denials. So rules are
//! stored in a plain form that every release reads alike.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::rules::{
    Level, Resource, Rule, RuleError, WITHOUT_EFFECT, implied_for_intentions, parse_rules,
};
use crate::formats::hcl::{self, SyntaxError};

/// Checks a client's rules. Returns the text to store, unless their own has Consul's meaning.
pub(crate) fn plain_form(text: &str) -> Result<Option<String>, RuleError> {
    if let Err(error @ (SyntaxError::TooLarge(_) | SyntaxError::LineEnd { .. })) =
        hcl::check_from_client(text)
    {
        return Err(error.into());
    }
    let as_written = parse_rules(text).map(BTreeSet::from_iter);
    let Some(plain) = rewrite(text) else { return as_written.map(|_| None) };
    let meant = BTreeSet::from_iter(parse_rules(&plain)?);
    Ok((as_written.ok() != Some(meant)).then_some(plain))
}

/// The rules of a stored policy. Release 0.3.0 stored rare forms as they were written. They keep
/// their meaning, but rights to intentions are new, and so follow the plain form.
pub(super) fn stored_rules(text: &str) -> Vec<Rule> {
    // Policies are checked before they are stored.
    let rules = parse_rules(text).unwrap_or_default();
    if !may_hide_intentions(text) {
        return rules;
    }
    let meant = meant_service_rules(text).unwrap_or_else(|| {
        // Any rule may hide a denial.
        let services = rules.iter().filter(|rule| rule.resource == Resource::Service);
        services
            .map(|rule| Rule { resource: Resource::Intention, level: Level::Deny, ..rule.clone() })
            .collect()
    });
    let is_intention = |rule: &Rule| rule.resource == Resource::Intention;
    let mut rules = BTreeSet::from_iter(rules.into_iter().filter(|rule| !is_intention(rule)));
    let (stated, others): (Vec<_>, Vec<_>) = meant.into_iter().partition(is_intention);
    let covered =
        BTreeSet::from_iter(stated.iter().map(|rule| (rule.name.clone(), rule.is_prefix)));
    for rule in others {
        let is_hidden = rule.resource == Resource::Service && !rules.contains(&rule);
        if is_hidden && !covered.contains(&(rule.name.clone(), rule.is_prefix)) {
            let level = implied_for_intentions(rule.level);
            rules.insert(Rule { resource: Resource::Intention, level, ..rule });
        }
    }
    rules.into_iter().chain(stated).collect()
}

/// Reads the rules of each service apart, so that a malformed part hides no other. A malformed rule
/// denies the intentions of its service. `None` if the order of the text cannot be read.
fn meant_service_rules(text: &str) -> Option<Vec<Rule>> {
    let (file, mut rules) = (hcl::parse_in_order(text)?, Vec::new());
    for (word, value) in items(&file)? {
        let is_prefix = match word.as_str() {
            "service" => false,
            "service_prefix" => true,
            _ => continue,
        };
        for (name, bodies) in blocks(value).iter().filter_map(items).flatten() {
            let plain = plain_rule(name, bodies).map(|rule| format!("{{{}:{rule}}}", json!(word)));
            if let Some(Ok(meant)) = plain.as_deref().map(parse_rules) {
                rules.extend(meant);
            } else {
                rules.push(Rule {
                    is_prefix,
                    ..Rule::exact(Resource::Intention, name, Level::Deny)
                });
            }
        }
    }
    Some(rules)
}

/// Spares most policies the rewriting: only capitals, or a repeated name in JSON, hide a rule.
fn may_hide_intentions(text: &str) -> bool {
    let count = |text: &str| text.matches("intentions").count();
    let is_json = hcl::without_marks(text).trim_start().starts_with('{');
    count(&text.to_ascii_lowercase()) > if is_json { 0 } else { count(text) }
}

/// The rules in JSON. `None` if they are malformed.
fn rewrite(text: &str) -> Option<String> {
    let file = hcl::parse_in_order(text)?;
    let mut levels = BTreeMap::new();
    let mut named = BTreeMap::<String, Vec<String>>::new();
    for (word, value) in items(&file)? {
        let word = word.to_ascii_lowercase();
        if ["acl", "mesh", "operator"].contains(&&*word) {
            levels.insert(word, value);
        } else if !WITHOUT_EFFECT.contains(&word.strip_suffix("_prefix").unwrap_or(&word)) {
            let rules = match plain_rules(value) {
                // `parse_rules` skips malformed rules for queries, and keeps all others.
                None if ["query", "query_prefix"].contains(&&*word) => {
                    vec![Value::Null.to_string()]
                }
                rules => rules?,
            };
            named.entry(word).or_default().extend(rules);
        }
    }
    levels.retain(|_, level| !level.is_null() && level.as_str() != Some(""));
    let levels = levels.iter().map(|(word, level)| format!("{}:{level}", json!(word)));
    let named = named.iter().map(|(word, rules)| format!("{}:[{}]", json!(word), rules.join(",")));
    Some(format!("{{{}}}", Vec::from_iter(levels.chain(named)).join(",")))
}

fn plain_rules(value: &Value) -> Option<Vec<String>> {
    let mut rules = Vec::new();
    for block in blocks(value) {
        for (name, bodies) in items(block)? {
            rules.push(plain_rule(name, bodies)?);
        }
    }
    Some(rules)
}

fn plain_rule(name: &str, bodies: &Value) -> Option<String> {
    let bodies: Option<Vec<_>> = blocks(bodies).iter().map(last_levels).collect();
    Some(format!("{{{}:[{}]}}", json!(name), bodies?.join(",")))
}

fn last_levels(block: &Value) -> Option<String> {
    let items = items(block)?;
    let last = |wanted| items.iter().rfind(|(word, _)| word.eq_ignore_ascii_case(wanted));
    let (_, policy) = last("policy")?;
    let mut levels = json!({ "policy": policy });
    if let Some((_, intentions)) = last("intentions") {
        levels["intentions"] = json!(intentions);
    }
    Some(levels.to_string())
}

fn items(block: &Value) -> Option<Vec<(&String, &Value)>> {
    block.as_array()?.iter().map(|item| item.as_object()?.iter().next()).collect()
}

/// One block, or those of a list.
fn blocks(value: &Value) -> &[Value] {
    match value {
        Value::Array(list) if list.first().is_some_and(Value::is_array) => list,
        block => std::slice::from_ref(block),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The meanings are those of Consul 1.8.7.
    #[test]
    fn rare_forms_get_consuls_meaning() {
        let denial = r#"key "a" { policy = "deny" }"#;
        let both = r#"key "a" { policy = "deny" } key "b" { policy = "read" }"#;
        for (text, meaning) in [
            (r#"KEY "A" { Policy = "read" }"#, r#"key "A" { policy = "read" }"#),
            (r#"acl = "" operator = "read" operator = """#, ""),
            (r#"Mesh = "deny""#, r#"mesh = "deny""#),
            (
                r#"service "a" { policy = "read" Intentions = "deny" }"#,
                r#"service "a" { policy = "read" intentions = "deny" }"#,
            ),
            (r#"{"operator": null}"#, ""),
            (r#"acl = "deny" acl = "read""#, r#"acl = "read""#),
            (r#"operator = "read" Operator = "deny""#, r#"operator = "deny""#),
            (r#"key "a" { policy = "write" Policy = "deny" }"#, denial),
            (r#"query = 1 key "a" { policy = "write" Policy = "deny" }"#, denial),
            (r#"{"Key": [{"a": [{"policy": "deny",}]}],}"#, denial),
            (r#"{"key": {"a": {"policy": "deny"}}, "key": {"b": {"policy": "read"}}}"#, both),
        ] {
            let plain = plain_form(text).unwrap().expect(text);
            assert_eq!(parse_rules(&plain).unwrap(), parse_rules(meaning).unwrap(), "{text}");
            assert_eq!([&plain, meaning].map(|text| plain_form(text).unwrap()), [None, None]);
        }
    }

    #[test]
    fn mistakes_are_still_refused() {
        for text in [
            r#"operator = ["read"]"#,
            r#"key "a" { Policy = "" }"#,
            r#"key "a" {}"#,
            r#"Kye "a" { policy = "deny" }"#,
            r#"{"key": null}"#,
            r#"{"acl": "read"} acl"#,
        ] {
            assert!(plain_form(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_comment_hides_a_rule_only_in_a_stored_policy() {
        let text = "key \"a\" { policy = \"deny\" }\r# b\rkey \"b\" { policy = \"write\" }\r";
        assert!(plain_form(text).unwrap_err().to_string().contains("LF or CRLF"));
        assert_eq!(stored_rules(text), [Rule::exact(Resource::Key, "a", Level::Deny)]);
    }

    #[test]
    fn byte_order_marks_do_not_change_a_stored_policy() {
        for text in [r#"key "a" { policy = "deny" }"#, r#"{"key": {"a": {"policy": "deny"}}}"#] {
            let denial = Rule::exact(Resource::Key, "a", Level::Deny);
            assert_eq!(stored_rules(&format!("\u{feff}\u{feff}{text}")), [denial]);
        }
    }
}
