//! Converts scalars and containers between their working and stored types.

use std::sync::Arc;

use bytes::Bytes;
use quorate_sql_types::{Collation, CollationId, Type, Typmod, Value, codec};

use super::forms;
use crate::{Acl, Enabled, NamedCollation, Privileges, Settings, StorageId};

/// A working type that has a stored form.
pub(super) trait Stored: Sized {
    type Form;

    fn store(&self) -> Self::Form;

    /// `None` if the form holds no valid value.
    fn load(form: Self::Form) -> Option<Self>;
}

macro_rules! conversions {
    ($($working:ty as $stored:ty: |$value:ident| $store:expr, |$form:ident| $load:expr;)*) => {$(
        impl Stored for $working {
            type Form = $stored;

            fn store(&self) -> $stored {
                let $value = self;
                $store
            }

            fn load($form: $stored) -> Option<Self> {
                $load
            }
        }
    )*};
}

/// In the order of their stored numbers.
const ENABLED: [Enabled; 4] = [Enabled::Origin, Enabled::Replica, Enabled::Always, Enabled::Never];

conversions! {
    bool as bool: |flag| *flag, |form| Some(form);
    u8 as u8: |number| *number, |form| Some(form);
    u32 as u32: |number| *number, |form| Some(form);
    i32 as i32: |number| *number, |form| Some(form);
    u64 as u64: |number| *number, |form| Some(form);
    i64 as i64: |number| *number, |form| Some(form);
    f32 as f32: |number| *number, |form| Some(form);
    i16 as i32: |number| i32::from(*number), |form| form.try_into().ok();
    usize as u64: |number| *number as u64, |form| form.try_into().ok();
    String as String: |text| text.clone(), |form| Some(form);
    Type as u64: |ty| ty.to_bits(), |form| Self::from_bits(form);
    // The collations of format level 1 are stored by name, and all others by OID.
    CollationId as String:
        |id| NamedCollation::name_at_level_1(*id).map_or_else(|| id.0.to_string(), String::from),
        |form| form.parse().ok().map(Self).or_else(|| NamedCollation::built_in_named(&form));
    Collation as String:
        |rules| if *rules == Self::C { String::new() } else { rules.to_string() },
        |form| if form.is_empty() { Some(Self::C) } else { form.parse().ok() };
    Typmod as i32: |typmod| typmod.0, |form| Some(Self(form));
    StorageId as u32: |storage| storage.0, |form| Some(Self(form));
    Privileges as u32: |set| set.0.into(), |form| form.try_into().ok().map(Self);
    // A number, so that an older foreign key without the field is enabled.
    Enabled as u32:
        |state| ENABLED.iter().take_while(|other| *other != state).count() as u32,
        |form| ENABLED.get(form as usize).copied();
    Value as Bytes: |value| value_bytes(value), |form| codec::decode(&mut &form[..]).ok();
    Acl as forms::Acl: |acl| forms::Acl(acl.0.store()), |form| Stored::load(form.0).map(Self);
    Settings as forms::Settings:
        |settings| forms::Settings(settings.0.store()), |form| Stored::load(form.0).map(Self);
}

fn value_bytes(value: &Value) -> Bytes {
    let mut bytes = Vec::new();
    codec::encode(value, &mut bytes);
    bytes.into()
}

impl<T: Stored> Stored for Option<T> {
    type Form = Option<T::Form>;

    fn store(&self) -> Self::Form {
        self.as_ref().map(T::store)
    }

    fn load(form: Self::Form) -> Option<Self> {
        match form {
            Some(form) => T::load(form).map(Some),
            None => Some(None),
        }
    }
}

impl<T: Stored> Stored for Vec<T> {
    type Form = Vec<T::Form>;

    fn store(&self) -> Self::Form {
        self.iter().map(T::store).collect()
    }

    fn load(form: Self::Form) -> Option<Self> {
        let mut list = Self::with_capacity(form.len());
        for element in form {
            list.push(T::load(element)?);
        }
        Some(list)
    }
}

impl<T: Stored> Stored for Arc<T> {
    type Form = T::Form;

    fn store(&self) -> Self::Form {
        T::store(self)
    }

    fn load(form: Self::Form) -> Option<Self> {
        T::load(form).map(Self::new)
    }
}

impl<T: Stored> Stored for Box<T> {
    type Form = T::Form;

    fn store(&self) -> Self::Form {
        T::store(self)
    }

    fn load(form: Self::Form) -> Option<Self> {
        T::load(form).map(Self::new)
    }
}

/// prost wraps every `oneof` in an option, which format 1 does not have.
pub(super) mod present {
    use serde::ser::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(in crate::format) fn serialize<T: Serialize, S: Serializer>(
        variant: &Option<T>,
        out: S,
    ) -> Result<S::Ok, S::Error> {
        variant.as_ref().ok_or_else(|| S::Error::custom("no variant"))?.serialize(out)
    }

    pub(in crate::format) fn deserialize<'a, T: Deserialize<'a>, D: Deserializer<'a>>(
        input: D,
    ) -> Result<Option<T>, D::Error> {
        T::deserialize(input).map(Some)
    }
}

/// Format 1 has only the low half of a type's handle, so it cannot store a domain.
pub(super) mod narrow {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::format) fn serialize<S: Serializer>(ty: &u64, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_u32(*ty as u32)
    }

    pub(in crate::format) fn deserialize<'a, D: Deserializer<'a>>(
        input: D,
    ) -> Result<u64, D::Error> {
        u32::deserialize(input).map(u64::from)
    }
}
