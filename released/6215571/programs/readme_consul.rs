fn main() {
    use quorate_consul::{Settings, Source};

    let text = r#"datacenter = "west"  service { name = "web"  port = 8080 }"#;
    let settings = Settings::load(&[Source::Text(text.to_owned())]).unwrap();
    assert_eq!(settings.datacenter, "west");
}
