use quorate_fuzz::fuzz;
use quorate_sql_types::{Encoding, FormatSettings, Type, Typmod, binary, text};

use crate::samples::{read, written};

#[test]
fn fuzz_xml() {
    let samples = [
        "<?xml version='1.0' standalone='no'?><!DOCTYPE a PUBLIC 'p' \"s\"><a b='&c;'>&#xe9;</a>",
        "\u{FEFF}text &amp; <é:x y = \"1\" z=''/><![CDATA[<]]><!-- c --><?target data?>",
    ];
    let settings = FormatSettings::default();
    fuzz(25, &samples, |bytes| {
        let Ok(value) = binary::input(bytes, Type::XML, &settings) else { return false };
        // A dump must load again.
        let shown = text::to_string(&value, Type::XML, &settings).unwrap();
        assert!(text::input(&shown, Type::XML, Typmod::NONE, &settings).is_ok(), "{shown}");
        crate::stored::check(&value, &read("", Type::XML), Type::XML);
        true
    });
}

#[test]
fn the_binary_form_of_xml_declares_its_encoding() {
    let latin = FormatSettings { client_encoding: Encoding::Latin1, ..Default::default() };
    let bytes =
        written(|out| binary::output(&read("é", Type::XML), Type::XML, &latin, out).unwrap());
    assert_eq!(bytes, b"<?xml version=\"1.0\" encoding=\"LATIN1\"?>\xE9");
    let value = binary::input(&bytes, Type::XML, &FormatSettings::default()).unwrap();
    assert_eq!(text::to_string(&value, Type::XML, &latin).unwrap(), "é");
}
