//! A deserializer that invents its input, and notes the postcard bytes that would have given it.
//! Each option is present, and each list has one element. The generic methods stay tiny, because
//! they are compiled for every sampled type.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::de::value::{Error, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

type Names = &'static [&'static str];
type Result<T> = std::result::Result<T, Error>;

/// Valid as a node's address.
const TEXT: &str = "a:1";
/// Valid as a stored value of SQL.
const BYTES: &[u8] = b"Ab";
/// For 16 and 32 bits. Valid as the OID of a type.
const NARROW: u64 = 1 << 14;
const WIDE: u64 = 1 << 40;
const DEPTH_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Sampler {
    pub(crate) lines: BTreeSet<String>,
    pub(crate) gifts: BTreeMap<&'static str, &'static [u8]>,
    /// Replaces [`TEXT`].
    pub(crate) text: Option<&'static str>,
    known_enums: BTreeSet<&'static str>,
    /// Each plan has the variants to choose, in order. Beyond its end, the first variant is chosen.
    plans: VecDeque<Vec<u32>>,
    pass: Pass,
}

/// The making of one value.
#[derive(Default)]
struct Pass {
    plan: Vec<u32>,
    chosen: Vec<u32>,
    bytes: Vec<u8>,
    /// The unfinished lines, the outermost type first.
    open: Vec<String>,
    /// While any of these bytes remain, they replace invented values.
    gift: &'static [u8],
}

/// Leaves out the modules, so that a type can move within its crate.
fn label(type_name: &str) -> String {
    let paths = type_name.split_inclusive(['<', ',', '(']).map(|path| {
        match (path.split_once("::"), path.rsplit_once("::")) {
            (Some((library, _)), Some((_, name))) if library.contains("quorate_") => {
                format!("{}::{name}", library.replace("quorate_", ""))
            }
            (_, Some((_, name))) => name.to_owned(),
            _ => path.to_owned(),
        }
    });
    String::from_iter(paths).replace(' ', "").replace("<'_>", "")
}

impl Sampler {
    /// Calls `make` until all variants have occurred. It returns the real encoding of its value.
    pub(crate) fn explore(&mut self, make: &mut dyn FnMut(&mut Self) -> Result<Vec<u8>>) {
        self.plans.push_back(Vec::new());
        while let Some(plan) = self.plans.pop_front() {
            self.pass = Pass { plan, ..Pass::default() };
            let bytes = make(self).unwrap_or_else(|error| panic!("{error}: {:#?}", self.pass.open));
            assert_eq!(bytes, self.pass.bytes, "a type writes other bytes than it reads");
        }
    }

    fn note(&mut self, word: &str) {
        if let Some(line) = self.pass.open.last_mut() {
            line.extend([" ", word]);
        }
    }

    fn emit<T: serde::Serialize + serde::Deserialize<'static>>(&mut self, mut value: T) -> T {
        if !self.pass.gift.is_empty() {
            (value, self.pass.gift) =
                postcard::take_from_bytes(self.pass.gift).expect("a valid gift");
        }
        let bytes = postcard::to_vec(&value).expect("a primitive value");
        self.note(&String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))));
        self.pass.bytes.extend(bytes);
        value
    }

    /// Begins the line of a type, unless it is part of a gift. Returns the depth for `close`.
    fn open(&mut self, type_name: &str) -> usize {
        let depth = self.pass.open.len();
        assert!(depth < DEPTH_MAX, "{type_name} is recursive, and needs `Samples::give`");
        if self.pass.gift.is_empty() {
            let label = label(type_name);
            self.note(&label);
            self.pass.gift = self.gifts.get(label.as_str()).copied().unwrap_or_default();
            self.pass.open.push(label);
        }
        depth
    }

    fn close(&mut self, depth: usize) {
        self.lines.extend(self.pass.open.drain(depth..));
    }

    fn choose(&mut self, type_name: &'static str, variants: Names) -> u32 {
        if !self.pass.gift.is_empty() {
            return self.emit(0);
        }
        let chosen = &mut self.pass.chosen;
        if self.known_enums.insert(type_name) {
            let others = 1..variants.len() as u32;
            self.plans.extend(others.map(|other| [&chosen[..], &[other]].concat()));
        }
        let index = self.pass.plan.get(chosen.len()).copied().unwrap_or(0);
        chosen.push(index);
        let name = variants[index as usize];
        self.note(name);
        self.emit(index);
        let label = format!("{} {name}", label(type_name));
        self.pass.gift = self.gifts.get(label.as_str()).copied().unwrap_or_default();
        index
    }

    fn parts(&mut self, left: usize, names: Names) -> Parts<'_> {
        Parts { sampler: self, left, names }
    }

    fn list(&mut self) -> Parts<'_> {
        self.note("list");
        let length = self.emit(1);
        self.parts(length, &[])
    }
}

macro_rules! primitives {
    ($($method:ident $visit:ident $value:expr;)*) => {$(
        fn $method<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(self.emit($value))
        }
    )*};
}

impl Deserializer<'static> for &mut Sampler {
    type Error = Error;

    primitives! {
        deserialize_bool visit_bool true;
        deserialize_u8 visit_u8 b'8';
        deserialize_u16 visit_u16 NARROW as u16;
        deserialize_u32 visit_u32 NARROW as u32;
        deserialize_u64 visit_u64 WIDE;
        deserialize_i16 visit_i16 -(NARROW as i16);
        deserialize_i32 visit_i32 -(NARROW as i32);
        deserialize_i64 visit_i64 -(WIDE as i64);
        deserialize_f32 visit_f32 0.5;
        deserialize_f64 visit_f64 0.5;
        deserialize_bytes visit_borrowed_bytes BYTES;
        deserialize_byte_buf visit_borrowed_bytes BYTES;
    }

    fn deserialize_str<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_borrowed_str(self.emit(self.text.unwrap_or(TEXT)))
    }

    fn deserialize_string<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    serde::forward_to_deserialize_any! { <V: Visitor<'static>> i8 char unit_struct identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'static>>(self, _: V) -> Result<V::Value> {
        Err(Error::custom("the sampler lacks this kind of value"))
    }

    fn deserialize_unit<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        if self.emit(true) { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_seq<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.list())
    }

    fn deserialize_map<V: Visitor<'static>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_map(self.list())
    }

    fn deserialize_tuple<V: Visitor<'static>>(self, length: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.parts(length, &[]))
    }

    fn deserialize_tuple_struct<V: Visitor<'static>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_seq(self.parts(length, &[]))
    }

    fn deserialize_newtype_struct<V: Visitor<'static>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let depth = self.open(type_name::<V::Value>());
        let value = visitor.visit_seq(self.parts(fields.len(), fields))?;
        self.close(depth);
        Ok(value)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value> {
        let depth = self.open(type_name::<V::Value>());
        let index = self.choose(type_name::<V::Value>(), variants);
        let value = visitor.visit_enum(Variant { sampler: self, index })?;
        self.close(depth);
        Ok(value)
    }
}

/// The remaining fields or elements of a value.
struct Parts<'a> {
    sampler: &'a mut Sampler,
    left: usize,
    names: Names,
}

impl Parts<'_> {
    fn advance(&mut self) -> bool {
        if let Some(name) = self.names.split_off_first() {
            self.sampler.note(&format!("{name}:"));
        }
        let Some(left) = self.left.checked_sub(1) else { return false };
        self.left = left;
        true
    }
}

impl SeqAccess<'static> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'static>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>> {
        Ok(if self.advance() { Some(seed.deserialize(&mut *self.sampler)?) } else { None })
    }
}

impl MapAccess<'static> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'static>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(&mut *self.sampler)
    }
}

struct Variant<'a> {
    sampler: &'a mut Sampler,
    index: u32,
}

impl EnumAccess<'static> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((seed.deserialize(U32Deserializer::new(self.index))?, self))
    }
}

impl VariantAccess<'static> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.sampler)
    }

    fn tuple_variant<V: Visitor<'static>>(self, length: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.sampler.parts(length, &[]))
    }

    fn struct_variant<V: Visitor<'static>>(self, fields: Names, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(self.sampler.parts(fields.len(), fields))
    }
}
