//! Declares stored forms, and converts them part by part. The conversions name every field and
//! variant of the working type, so the compiler reports one that has no stored form.

macro_rules! structs {
    ($($name:ident {
        $($(#[$attribute:meta])* $tag:literal $field:ident: $ty:ty [$($kind:tt)*],)*
    })*) => {
        pub(super) const FIELD_TAGS: &[&str] =
            &[$($(stringify!($name $tag $field $($kind)*),)*)*];
        $(
            #[derive(PartialEq, Serialize, Deserialize, prost::Message)]
            pub(super) struct $name {
                $($(#[$attribute])* #[prost($($kind)*, tag = $tag)] $field: $ty,)*
            }

            impl Stored for working::$name {
                type Form = $name;

                fn store(&self) -> $name {
                    $name { $($field: self.$field.store(),)* }
                }

                fn load(form: $name) -> Option<Self> {
                    Some(Self { $($field: Stored::load(form.$field)?,)* })
                }
            }
        )*
    };
}

/// In protobuf, an enum is a message with a `oneof`. A variant without content holds `()`, which
/// takes no bytes in postcard.
macro_rules! enums {
    ($($name:ident in $module:ident {
        $($(#[$attribute:meta])* $tag:literal $variant:ident $(($content:ident: $ty:ty))? [$kind:ident],)*
    })*) => {
        pub(super) const VARIANT_TAGS: &[&str] = &[$($(stringify!($name $tag $variant $kind),)*)*];
        $(
            pub(super) use $module::Message as $name;

            #[allow(unused_parens, reason = "they are the `()` of a variant without content")]
            #[allow(clippy::large_enum_variant, reason = "a form exists only during a conversion")]
            mod $module {
                use super::*;

                #[derive(PartialEq, Serialize, Deserialize, prost::Oneof)]
                enum $name {
                    $($(#[$attribute])* #[prost($kind, tag = $tag)] $variant(($($ty)?)),)*
                }

                type Variants = $name;

                #[derive(PartialEq, Serialize, Deserialize, prost::Message)]
                #[serde(transparent)]
                pub(in crate::format) struct Message {
                    #[prost(oneof = "Variants", tags($($tag),*))]
                    #[serde(with = "crate::format::conversion::present")]
                    variant: Option<Variants>,
                }

                impl Stored for working::$name {
                    type Form = Message;

                    fn store(&self) -> Message {
                        let variant = match self {
                            $(Self::$variant $(($content))? => $name::$variant(($($content.store().into())?)),)*
                        };
                        Message { variant: Some(variant) }
                    }

                    fn load(form: Message) -> Option<Self> {
                        Some(match form.variant? {
                            $($name::$variant(($($content)?)) => Self::$variant $((Stored::load($content.into())?))?,)*
                        })
                    }
                }
            }
        )*
    };
}

/// A map is a list of pairs in both formats.
macro_rules! pairs {
    ($($name:ident for <$key:ty, $value:ty>:
        $stored_key:ty [$($key_kind:tt)*], $stored_value:ty [$($value_kind:tt)*];
    )*) => {$(
        #[derive(PartialEq, Serialize, Deserialize, prost::Message)]
        pub(super) struct $name(
            #[prost($($key_kind)*, tag = 1)] $stored_key,
            #[prost($($value_kind)*, tag = 2)] $stored_value,
        );

        impl Stored for std::collections::BTreeMap<$key, $value> {
            type Form = Vec<$name>;

            fn store(&self) -> Self::Form {
                self.iter().map(|(key, value)| $name(key.store(), value.store())).collect()
            }

            fn load(form: Self::Form) -> Option<Self> {
                let mut map = Self::new();
                for $name(key, value) in form {
                    map.insert(Stored::load(key)?, Stored::load(value)?);
                }
                Some(map)
            }
        }
    )*};
}

pub(super) use {enums, pairs, structs};
