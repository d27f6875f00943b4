//! The forms of a row type with a nested row and a domain.

use quorate_fuzz::fuzz;
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{Attribute, EnumLabel, FormatContext, FormatSettings, Oid, Result, Type};
use quorate_sql_types::{Collation, Typmod, UserTypes, Value, binary, codec, text};

const OUTER: Oid = 16_400;
const INNER: Oid = 16_401;
const TEXTS: [&str; 3] = [r#"(1,"a ""b""","(2,x)")"#, "(,,)", r#" ( -5 ,\,,"(,"""")") "#];

struct Definitions(FormatSettings);

impl FormatContext for Definitions {
    fn settings(&self) -> &FormatSettings {
        &self.0
    }

    fn object_name(&self, ty: Type, oid: Oid) -> Option<String> {
        self.0.object_name(ty, oid)
    }

    fn object_oid(&self, ty: Type, name: &str) -> Result<Oid> {
        self.0.object_oid(ty, name)
    }

    fn user_types(&self) -> Option<&dyn UserTypes> {
        Some(self)
    }
}

impl UserTypes for Definitions {
    fn handle(&self, oid: Oid) -> Option<Type> {
        Type::from_oid(oid)
    }

    fn labels(&self, _: Type) -> Option<&[EnumLabel]> {
        None
    }

    fn attributes(&self, ty: Type) -> Option<Vec<Attribute<'_>>> {
        let nested = (ty.definition() == Some(OUTER)).then(|| Type::of_row(INNER));
        let types = [Type::of_domain(16_384, Type::INT4)?, Type::TEXT].into_iter().chain(nested);
        Some(types.map(|ty| Attribute { name: "field", ty, typmod: Typmod::NONE }).collect())
    }

    fn domain_base(&self, ty: Type) -> Option<(Type, Typmod)> {
        Some((ty.base(), Typmod::NONE))
    }
}

fn read(written: &str, context: &Definitions) -> Result<Value> {
    text::input(written, Type::of_row(OUTER), Typmod::NONE, context)
}

fn binary_of(value: &Value, context: &Definitions) -> Vec<u8> {
    let mut bytes = Vec::new();
    binary::output(value, Type::of_row(OUTER), context, &mut bytes).unwrap();
    bytes
}

/// Each form must lead back to the value.
fn survives(value: &Value, context: &Definitions) -> bool {
    let (ty, mut stored, mut in_key) = (Type::of_row(OUTER), Vec::new(), Vec::new());
    codec::encode(value, &mut stored);
    key::encode(value, Order::DESC, &mut in_key);
    for copy in [
        read(&text::to_string(value, ty, context).unwrap(), context),
        binary::input(&binary_of(value, context), ty, context),
        codec::decode(&mut &stored[..]),
        key::decode_with(&mut &in_key[..], ty, Order::DESC, Collation::C, Some(context)),
    ] {
        assert!(copy.unwrap().is_identical(value), "{value:?}");
    }
    true
}

#[test]
fn fuzz_row_types() {
    let context = &Definitions(FormatSettings::default());
    fuzz(5, &TEXTS, |bytes| {
        let value = text::from_utf8(bytes).and_then(|written| read(written, context));
        value.is_ok_and(|value| survives(&value, context))
    });
    let forms = TEXTS.map(|written| binary_of(&read(written, context).unwrap(), context));
    fuzz(25, &forms, |bytes| {
        let value = binary::input(bytes, Type::of_row(OUTER), context);
        value.is_ok_and(|value| survives(&value, context))
    });
}

#[test]
fn a_value_of_a_row_type_keeps_its_stored_bytes() {
    let mut stored = Vec::new();
    let types = [Type::of_domain(16_384, Type::INT4).unwrap(), Type::TEXT];
    codec::encode(
        &Value::composite(Type::of_row(INNER), types, vec![7.into(), Value::Null]),
        &mut stored,
    );
    let row_type = [0, 0xc4, 0x80, 0x84, 0x80, 0x08];
    let fields = [0x80, 0x80, 0x82, 0x80, 0xe0, 0x05, 0x87, 0x32, 0];
    assert_eq!(stored, [&[0x38, 15][..], &row_type, &fields].concat());
}

#[test]
fn renumbering_reaches_the_base_of_a_domain() {
    let array = |domain, relation| Type::of_domain(domain, Type::of_row(relation))?.array();
    assert_eq!(
        array(16_384, INNER).map(|ty| ty.renumbered(&|oid| oid + 100)),
        array(16_484, INNER + 100)
    );
}

#[test]
fn a_value_has_a_type_only_if_all_its_parts_do() {
    let (context, outer) = (Definitions(FormatSettings::default()), Type::of_row(OUTER));
    let row = |fields: Vec<Value>| Value::composite(outer, vec![Type::TEXT; fields.len()], fields);
    let numbers = |last: Value| Value::array(vec![1.into(), Value::Null, last]);
    for (value, ty, expected) in [
        (read(TEXTS[0], &context).unwrap(), outer, true),
        (row(vec![1.into(), "a".into()]), outer, false),
        (row(vec!["a".into(), "a".into(), Value::Null]), outer, false),
        (row(vec![1.into(), "a".into(), row(vec![1.into()])]), outer, false),
        (numbers(2.into()), Type::INT2_ARRAY, true),
        (numbers(40_000.into()), Type::INT2_ARRAY, false),
        (numbers("a".into()), Type::INT2_ARRAY, false),
        (i64::MAX.into(), Type::INT4, false),
        ("a".into(), Type::VARCHAR, true),
        ("a".into(), Type::BPCHAR, false),
    ] {
        assert_eq!(value.has_type(ty, &context), expected, "{value:?} as {ty}");
    }
}
