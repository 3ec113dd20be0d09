//! The types of settings, and how their values are written.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use bellwether_broker::{Overflow, Storage};
use bellwether_message::NodeId;
use bellwether_text::quantity::Unit;

use super::{Form, Value, unit_of};
use crate::endpoint::Secret;
use crate::thresholds::ThresholdKind;

/// A type that holds the value of a key, in a layer or in force.
pub(crate) trait Held: Sized {
    /// How the value is written.
    const FORM: Form = Form::Text;

    /// The value; `None` if it is not set.
    fn value(&self, key: &str) -> Option<Value>;

    /// Converts a value. `None` if it has another form, or if it takes more than a conversion, such as the look-up of a
    /// name: [`Config::resolve`](crate::Config::resolve) sets those.
    fn of(_: Value, _: &str) -> Option<Self> {
        None
    }
}

impl<T: Held> Held for Option<T> {
    const FORM: Form = T::FORM;

    fn value(&self, key: &str) -> Option<Value> {
        self.as_ref()?.value(key)
    }

    fn of(value: Value, key: &str) -> Option<Self> {
        T::of(value, key).map(Some)
    }
}

/// Types that hold exactly the content of a [`Value`].
macro_rules! held_as {
    ($($form:ident: $type:ty),+) => { $(
        impl Held for $type {
            const FORM: Form = Form::$form;

            fn value(&self, _: &str) -> Option<Value> {
                Some(Value::$form(self.clone()))
            }

            fn of(value: Value, _: &str) -> Option<Self> {
                match value {
                    Value::$form(value) => Some(value),
                    _ => None,
                }
            }
        }
    )+ };
}
held_as!(Flag: bool, Number: u64, Decimal: f64, Text: String, Path: PathBuf, Texts: Vec<String>);

/// Smaller whole numbers. Larger values become the maximum.
macro_rules! held_as_number {
    ($($type:ty),+) => { $(
        impl Held for $type {
            const FORM: Form = Form::Number;

            fn value(&self, _: &str) -> Option<Value> {
                Some(Value::Number(*self as u64))
            }

            fn of(value: Value, key: &str) -> Option<Self> {
                u64::of(value, key).map(|number| Self::try_from(number).unwrap_or(Self::MAX))
            }
        }
    )+ };
}
held_as_number!(u16, u32, usize);

impl Held for Secret {
    fn value(&self, _: &str) -> Option<Value> {
        Some(Value::Text(self.expose().to_owned()))
    }

    fn of(value: Value, key: &str) -> Option<Self> {
        String::of(value, key).map(|text| Self::new(&text))
    }
}

impl Held for NonZeroU32 {
    const FORM: Form = Form::Number;

    fn value(&self, _: &str) -> Option<Value> {
        Some(Value::Number(self.get().into()))
    }

    fn of(value: Value, key: &str) -> Option<Self> {
        u32::of(value, key).map(|number| Self::new(number).unwrap_or(Self::MIN))
    }
}

impl Held for Duration {
    const FORM: Form = Form::Number;

    fn value(&self, key: &str) -> Option<Value> {
        Some(Value::Number(match unit_of(key) {
            Unit::Seconds => self.as_secs(),
            _ => self.as_millis() as u64,
        }))
    }

    fn of(value: Value, key: &str) -> Option<Self> {
        u64::of(value, key).map(|number| match unit_of(key) {
            Unit::Seconds => Self::from_secs(number),
            _ => Self::from_millis(number),
        })
    }
}

/// Types that are shown as a text, but take more than a conversion to read.
macro_rules! shown_as_text {
    ($($type:ty: $text:expr),+) => { $(
        impl Held for $type {
            fn value(&self, _: &str) -> Option<Value> {
                let text: fn(&Self) -> String = $text;
                Some(Value::Text(text(self)))
            }
        }
    )+ };
}
shown_as_text!(
    NodeId: Self::to_string,
    SocketAddr: Self::to_string,
    Overflow: |policy| policy.name().to_owned(),
    ThresholdKind: |kind| kind.name().to_owned()
);

impl Held for Storage {
    /// No text stands for "on disk if possible", which is only a default.
    fn value(&self, _: &str) -> Option<Value> {
        (*self != Self::DiskIfPossible).then(|| Value::Text(self.name().to_owned()))
    }
}

/// The form of a field.
pub(crate) const fn form_of<T, F: Held>(_: fn(&T) -> &F) -> Form {
    F::FORM
}
