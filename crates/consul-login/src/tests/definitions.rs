//! Auth methods and binding rules.

use std::time::Duration;

use quorate_consul_catalog::acl::policies::Grant;
use quorate_consul_catalog::acl::tokens::Token;
use quorate_consul_catalog::formats::json::{encode, stored};
use quorate_consul_catalog::work::Work;
use quorate_registry::{Command, Registry};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::mapping_config;
use crate::claims::JwtError;
use crate::identity::Identity;
use crate::method::METHODS_MAX;
use crate::rule::{RULES_MAX, RuleError};
use crate::{AuthMethod, BindingRule, COLLECTION, Config};

/// Documents of format level 5, which every later build must read.
const METHOD: &str = r#"{"Name":"M","Type":"jwt","DisplayName":"n","Description":"d","MaxTokenTTL":"1m0s","TokenLocality":"global","Config":{"JWKSURL":"u"}}"#;
const RULE: &str = r#"{"ID":"i","Description":"d","AuthMethod":"M","Selector":"a in value","BindType":"templated-policy","BindName":"builtin/node","BindVars":{"name":"n"}}"#;
const TOKEN: &str = r#"{"accessor":"a","secret":"s","description":"","grants":{},"is_local":true,"created":"","expires":"","auth_method":"M"}"#;

fn changed<T: DeserializeOwned>(sample: &str, field: &str, value: Value) -> T {
    let mut fields: Value = sample.parse().unwrap();
    fields[field] = value;
    serde_json::from_value(fields).unwrap()
}

#[test]
fn the_stored_forms_stay_the_same() {
    let mut registry = Registry::default();
    let mut operations = stored::<AuthMethod>(METHOD).plan_write(&registry).unwrap();
    operations.push(stored::<BindingRule>(RULE).write());
    registry.apply(0, Command::Transaction(operations)).0.unwrap();
    assert_eq!(registry.document(COLLECTION, "method/m").unwrap().body, METHOD);
    assert_eq!(registry.document(COLLECTION, "rule/m/i").unwrap().body, RULE);
    assert_eq!(encode(&stored::<Token>(TOKEN)), TOKEN);
}

#[test]
fn at_their_limits_methods_and_rules_can_change_but_not_be_added() {
    let mut registry = Registry::default();
    let method = |number: usize| changed::<AuthMethod>(METHOD, "Name", number.to_string().into());
    let rule = |number: usize| {
        changed::<BindingRule>(r#"{"AuthMethod":"0"}"#, "ID", number.to_string().into())
    };
    let methods = (0..METHODS_MAX).flat_map(|number| method(number).plan_write(&registry).unwrap());
    let operations = methods.chain((0..RULES_MAX).map(|number| rule(number).write())).collect();
    registry.apply(0, Command::Transaction(operations)).0.unwrap();
    assert!(method(0).plan_write(&registry).is_ok() && rule(0).plan_update(&registry).is_ok());
    assert_eq!(method(METHODS_MAX).plan_write(&registry).unwrap_err().status, 413);
    assert_eq!(rule(RULES_MAX).plan_addition(&registry).unwrap_err().status, 413);
}

#[test]
fn mistakes_in_a_method_are_named() {
    for (field, value, expected) in [
        ("Name", json!("a/b"), "the Name needs"),
        ("Name", json!("Etcd"), "built in"),
        ("Type", json!("kubernetes"), "type \"kubernetes\""),
        ("MaxTokenTTL", json!("59s"), "less than 1m0s"),
        ("TokenLocality", json!("far"), "TokenLocality"),
        ("NamespaceRules", json!([{}]), "NamespaceRules"),
        ("TokenNameFormat", json!("a"), "TokenNameFormat"),
        ("Description", json!("d".repeat(65_536)), "Too many bytes"),
        ("Config", json!({}), "exactly one"),
    ] {
        let refusal = changed::<AuthMethod>(METHOD, field, value).check().err().expect(field);
        assert!(refusal.text.contains(expected), "{refusal}");
    }
    for (setting, value, expected) in [
        ("BoundAudience", json!("a"), "no setting \"BoundAudience\""),
        ("OIDCDiscoveryURL", json!("u"), "exactly one"),
        ("OIDCDiscoveryCACert", json!("c"), "needs OIDCDiscoveryURL"),
        ("JWTValidationPubKeys", json!(["k"]), "[0] must be a public key"),
        ("JWTSupportedAlgs", json!(["HS256"]), "\"HS256\" is not supported"),
        ("JWTSupportedAlgs", json!(["ES512"]), "\"ES512\" is not supported"),
        ("ClaimMappings", json!({"a": "c", "b": "c"}), "a name of its own"),
        ("ClockSkewLeeway", json!("soon"), "invalid duration"),
    ] {
        let error = Config::parse(json!({"JWKSURL": "u", setting: value})).err().expect(setting);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn mistakes_in_a_rule_are_named() {
    let service = r#"{"BindType":"service","BindName":"web"}"#;
    for (sample, field, value, expected) in [
        (service, "Selector", json!("claim.a == b"), "Selector is invalid"),
        (service, "BindType", json!("group"), "unknown BindType"),
        (service, "BindName", json!(""), "lower-case"),
        (service, "BindName", json!("Web"), "lower-case"),
        (service, "BindName", json!("${value.name"), "closing brace"),
        (service, "BindName", json!("${value.sub}"), "unknown variable"),
        (service, "BindName", json!("${list.groups}"), "unknown variable"),
        (service, "BindVars", json!({"name": "n"}), "takes BindVars"),
        (RULE, "BindVars", json!({}), "needs the variable Name"),
        (RULE, "BindName", json!("builtin/${value.name}"), "Invalid templated policy"),
    ] {
        let refusal =
            changed::<BindingRule>(sample, field, value).check(&mapping_config()).unwrap_err();
        assert!(refusal.text.contains(expected), "{refusal}");
    }
}

fn apply(selector: &str, claims: &Value) -> Result<Option<Grant>, RuleError> {
    let sample = r#"{"BindType":"service","BindName":"a-${ value.name }${value.absent}"}"#;
    let (config, work) = (mapping_config(), Work::lasting(Duration::from_secs(600)));
    let rule: BindingRule = changed(sample, "Selector", selector.into());
    rule.apply(&Identity::of(&config, claims).unwrap(), &work)
}

#[test]
fn selectors_see_only_mapped_claims_and_an_absent_claim_equals_nothing() {
    let claims = json!({"sub": "Web", "pod": {"uid": 7}, "groups": ["dev", true], "extra": "x"});
    for (matching, other) in [
        ("", "value.extra == x"),
        ("value.name == Web", "value.name == web"),
        ("value.uid == 7", "value.absent == 0"),
        ("value.absent != false", "value.absent == false"),
        ("value.absent is empty", "absent in value"),
        ("dev in list.groups and true in list.groups", "de in list.groups"),
        ("Web in list.names", "list.names is empty"),
    ] {
        assert_eq!(
            apply(matching, &claims).unwrap(),
            Some(Grant::Service("a-web".to_owned())),
            "{matching}"
        );
        assert_eq!(apply(other, &claims).unwrap(), None, "{other}");
    }
}

#[test]
fn a_claim_that_is_no_plain_name_grants_nothing() {
    // Unicode's lower case of the Kelvin sign is `k`.
    for name in ["", "*", "a\" {", "${value.uid}", "\u{212a}", &"n".repeat(255)] {
        assert!(apply("", &json!({"sub": name, "pod": {"uid": 7}})).is_err(), "{name}");
    }
    let refused = Identity::of(&mapping_config(), &json!({"sub": ["a"]})).err();
    assert_eq!(refused, Some(JwtError::ClaimType("sub".to_owned())));
}

#[test]
fn a_selector_with_wrong_types_is_refused_and_matches_no_login_if_stored() {
    for selector in [
        "list.groups != guests",
        "list.groups not matches guests",
        "value.name == web or not (list.groups == guests)",
        "value != guests",
        "list not matches guests",
        "list.groups.0 != guests",
        "guests not in value.name.first",
        "Kind != guests",
    ] {
        let rule: BindingRule = changed(RULE, "Selector", selector.into());
        let refusal = rule.check(&mapping_config()).expect_err(selector);
        assert!(refusal.text.contains("Selector is invalid"), "{refusal}");
        assert_eq!(apply(selector, &json!({"sub": "web", "groups": ["guests"]})).unwrap(), None);
    }
}

#[test]
fn only_a_rule_itself_can_name_a_builtin_policy() {
    let (config, work) = (mapping_config(), Work::lasting(Duration::from_secs(600)));
    for (name, claim, is_granted) in [
        ("${value.name}", "team", true),
        ("global-management", "team", true),
        ("${value.name}", "global-management", false),
        ("Global-${value.name}", "MANAGEMENT", false),
        ("${value.name}", "builtin/global-read-only", false),
    ] {
        let rule: BindingRule = changed(r#"{"BindType":"policy"}"#, "BindName", name.into());
        let granted = rule.apply(&Identity::of(&config, &json!({ "sub": claim })).unwrap(), &work);
        assert_eq!(granted.is_ok(), is_granted, "{name} with {claim}");
    }
}
