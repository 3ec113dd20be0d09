//! The macros that define the keys of a table, one entry each.

/// Creates a `Definition` from a key, its form, the type with its field, and its options.
macro_rules! definition {
    ($key:expr, $form:expr, $type:ty, $($field:ident).+, { $($options:tt)* }) => {
        $crate::definition::Definition::<$type> {
            key: $key,
            form: $form,
            options: $crate::definition::Options { $($options)* ..$crate::definition::Options::NONE },
            read: |settings, key| $crate::definition::Held::value(&settings.$($field).+, key),
            write: |settings, value, key| {
                if let Some(value) = $crate::definition::Held::of(value, key) {
                    settings.$($field).+ = value;
                }
            },
            copy: |settings, other| settings.$($field).+.clone_from(&other.$($field).+),
        }
    };
}

/// Defines the keys of a table that a layer holds in a struct with a field for each:
///
/// ```text
/// /// Text for the example file, and for the field of the struct.
/// KEY: TYPE IN THE LAYER = EXAMPLE => FIELD IN FORCE { OPTIONS };
/// ```
///
/// It creates the struct, the list of definitions, and their part of the example file. A field has the name of its key,
/// unless `as` gives the key another one.
macro_rules! layer {
    (@key $field:ident) => { stringify!($field) };
    (@key $field:ident $key:literal) => { $key };
    (
        $(#[$about:meta])*
        pub struct $layer:ident($definitions:ident, $example:ident, $type:ty) { $($others:tt)* }
        $(
            $(#[doc = $line:literal])+
            $field:ident $(as $key:literal)?: $given:ty = $value:tt => $($path:ident).+ { $($options:tt)* };
        )+
    ) => {
        $(#[$about])*
        pub struct $layer {
            $( $(#[doc = $line])+ pub $field: Option<$given>, )+
            $($others)*
        }

        /// The keys of the table, in the order of the example file.
        pub(crate) const $definitions: &[$crate::definition::Definition<$type>] = &[ $(
            $crate::definition::definition!(
                $crate::definition::layer!(@key $field $($key)?),
                <$given as $crate::definition::Held>::FORM,
                $type, $($path).+, { $($options)* }
            ),
        )+ ];

        pub(crate) const $example: &str = concat!( $(
            $("#", $line, "\n",)+
            "#", $crate::definition::layer!(@key $field $($key)?), " = ", stringify!($value), "\n\n",
        )+ );

        impl $crate::definition::Given for $layer {
            fn value(&self, key: &str) -> Option<$crate::definition::Value> {
                $( if key == $crate::definition::layer!(@key $field $($key)?) {
                    return $crate::definition::Held::value(&self.$field, key);
                } )+
                None
            }

            fn set(&mut self, key: &'static str, value: $crate::definition::Value) {
                $( if key == $crate::definition::layer!(@key $field $($key)?) {
                    self.$field = $crate::definition::Held::of(value, key);
                    return;
                } )+
            }

            fn keys(&self) -> Vec<&'static str> {
                let given = [ $( (self.$field.is_some(), $crate::definition::layer!(@key $field $($key)?)), )+ ];
                given.into_iter().filter(|(given, _)| *given).map(|(_, key)| key).collect()
            }

            fn fill_from(&mut self, weaker: &mut Self) {
                $( if self.$field.is_none() {
                    self.$field = weaker.$field.take();
                } )+
            }
        }
    };
}

/// Defines the keys of tables that a layer holds in a `TableLayer`. Entries are as in `layer!`, but without a type.
/// It creates the list of definitions and their part of the example file.
macro_rules! tables {
    (
        $definitions:ident, $example:ident, $type:ty;
        $(
            $(#[doc = $about:literal])+
            [$table:ident] {
                $(
                    $(#[doc = $line:literal])+
                    $name:ident = $value:tt => $($path:ident).+ { $($options:tt)* };
                )+
            }
        )+
    ) => {
        /// The keys, table by table, in the order of the example file.
        pub(crate) const $definitions: &[$crate::definition::Definition<$type>] = &[ $( $(
            $crate::definition::definition!(
                concat!(stringify!($table), ".", stringify!($name)),
                $crate::definition::form_of(|settings: &$type| &settings.$($path).+),
                $type, $($path).+, { $($options)* }
            ),
        )+ )+ ];

        pub(crate) const $example: &str = concat!( $(
            $("#", $about, "\n",)+
            "#[", stringify!($table), "]\n\n",
            $( $("#", $line, "\n",)+ "#", stringify!($name), " = ", stringify!($value), "\n\n", )+
        )+ );
    };
}

pub(crate) use {definition, layer, tables};
