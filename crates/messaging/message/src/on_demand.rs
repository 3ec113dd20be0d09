//! Fields that most of a hundred thousand subscriptions do not need.

use std::ops::{Deref, DerefMut};

/// A value that takes one word until it is first borrowed mutably. Before that, it reads as its default.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct OnDemand<T>(Option<Box<T>>);

/// What an [`OnDemand`] can hold.
#[doc(hidden)]
pub trait SharedDefault: Default + 'static {
    /// The default value, once for the whole program.
    fn shared() -> &'static Self;
}

impl<T> OnDemand<T> {
    /// The value if it takes memory already, for a change that would do nothing to the default.
    #[inline]
    pub fn if_present(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Frees the value.
    pub fn reset(&mut self) {
        self.0 = None;
    }
}

impl<T: SharedDefault> Deref for OnDemand<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::shared())
    }
}

impl<T: SharedDefault> DerefMut for OnDemand<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
