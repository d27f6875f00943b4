//! State that exists only once its feature is used.

use std::ops::Deref;

/// A part of a transaction or statement that most of them never change.
///
/// Until its first change it is a null pointer, and reads see a shared default. So it costs nothing to
/// build or drop, and one branch to read.
#[derive(Debug, Default)]
pub struct OnDemand<T>(Option<Box<T>>);

/// A type for [`OnDemand`]. Implement it with [`on_demand!`](crate::on_demand).
pub trait Unused: Default + 'static {
    /// The shared default.
    fn unused() -> &'static Self;
}

/// Implements [`Unused`] for a type.
#[macro_export]
macro_rules! on_demand {
    ($part:ty) => {
        impl $crate::Unused for $part {
            fn unused() -> &'static Self {
                static UNUSED: std::sync::LazyLock<$part> =
                    std::sync::LazyLock::new(<$part>::default);
                &UNUSED
            }
        }
    };
}

impl<T: Default> OnDemand<T> {
    /// Creates the part, unless it exists.
    pub fn make(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }

    /// For a change that would leave the default as it is.
    pub fn if_made(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Returns to the default.
    pub fn take(&mut self) -> Option<Box<T>> {
        self.0.take()
    }
}

impl<T: Unused> Deref for OnDemand<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::unused())
    }
}
