//! The manual gives each setting and variable its class.

use std::fs;

const SETTINGS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/consul-settings.md");

#[test]
fn each_setting_is_listed_in_its_class() {
    let page = fs::read_to_string(SETTINGS).unwrap();
    let (introduction, _) = page.split_once("## ").unwrap();
    let current = format!("{introduction}{}", quorate_consul::tables_of_classes());
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return fs::write(SETTINGS, current).unwrap();
    }
    assert!(page == current, "{SETTINGS} is out of date: run this test with UPDATE_GOLDENFILES=1");
}

#[test]
fn each_variable_of_a_flag_has_a_class() {
    let flags = include_str!("../../../../docs/reference/flags.md");
    let classes = include_str!("../../../../docs/consul/commands.md");
    let named = flags.split("Variable: `").skip(1).filter_map(|rest| rest.split('`').next());
    let variables = Vec::from_iter(named.filter(|name| name.starts_with("CON")));
    assert!(variables.contains(&"CONSUL_HTTP_ADDR"));
    for name in variables {
        assert!(classes.contains(&format!("`{name}`")), "{name}");
    }
}
