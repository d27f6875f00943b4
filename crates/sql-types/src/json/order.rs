//! The order of `jsonb`: by kind, then by the number of items, then by the items as they are stored.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Jsonb, Kind, Node, number};
use crate::work;

impl Jsonb {
    /// PostgreSQL sorts a document that is an empty array before all others.
    pub(crate) fn sorts_first(&self) -> bool {
        self.root().kind() == Kind::Array && self.root().count() == 0
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        (!self.sorts_first(), self.root()).cmp(&(!other.sorts_first(), other.root()))
    }
}

impl<'a> Node<'a> {
    /// Two scalars of one kind are equal exactly if these bytes are.
    pub(crate) fn identity(self) -> &'a [u8] {
        match self.kind() {
            Kind::Number => number::significant(self.body()),
            Kind::String => self.body(),
            _ => &[],
        }
    }
}

impl Ord for Node<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let shape = (self.kind(), self.count()).cmp(&(other.kind(), other.count()));
        if self.kind().is_scalar() {
            work::read(self.size() + other.size());
        }
        shape.then_with(|| match self.kind() {
            Kind::Number => number::compare(self.body(), other.body()),
            Kind::String => self.body().cmp(other.body()),
            _ => self.items().cmp(other.items()),
        })
    }
}

impl PartialOrd for Node<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Node<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Node<'_> {}

impl Hash for Node<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.kind(), self.count(), self.identity()).hash(state);
        self.items().for_each(|item| item.hash(state));
    }
}
