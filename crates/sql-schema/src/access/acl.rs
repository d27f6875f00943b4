//! Privileges, and the lists that grant them.

use std::collections::BTreeMap;
use std::ops::{BitAnd, BitOr, BitOrAssign, Sub};

use quorate_sql_types::Oid;

use crate::oids;

/// A set of privileges. The default is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Privileges(pub(crate) u16);

macro_rules! privileges {
    ($($name:ident $bit:literal $letter:literal,)*) => {
        impl Privileges {
            $(#[doc = stringify!($name)] pub const $name: Self = Self(1 << $bit);)*
            const NAMES: &[&str] = &[$(stringify!($name),)*];
            const LETTERS: &[char] = &[$($letter,)*];
        }
    };
}

// In the order in which PostgreSQL prints them.
privileges! {
    INSERT 0 'a', SELECT 1 'r', UPDATE 2 'w', DELETE 3 'd', TRUNCATE 4 'D', REFERENCES 5 'x',
    TRIGGER 6 't', EXECUTE 7 'X', USAGE 8 'U', CREATE 9 'C', TEMPORARY 10 'T', CONNECT 11 'c',
    MAINTAIN 12 'm',
}

impl Privileges {
    pub const NONE: Self = Self(0);

    /// The privilege with this keyword, in any case.
    pub fn named(name: &str) -> Option<Self> {
        let name = if name.eq_ignore_ascii_case("temp") { "temporary" } else { name };
        Self::NAMES.iter().position(|it| it.eq_ignore_ascii_case(name)).map(|bit| Self(1 << bit))
    }

    /// The privileges with these letters of an `aclitem`. Other characters do not count.
    pub fn of_letters(letters: &str) -> Self {
        Self(u16::MAX)
            .each()
            .filter(|it| letters.contains(it.letter()))
            .fold(Self::NONE, Self::bitor)
    }

    /// Its members, each as a set of one.
    pub fn each(self) -> impl Iterator<Item = Self> {
        (0..Self::NAMES.len()).map(|bit| Self(1 << bit)).filter(move |it| self.contains(*it))
    }

    /// The keyword of its first member. Panics if it is empty.
    pub fn name(self) -> &'static str {
        Self::NAMES[self.0.trailing_zeros() as usize]
    }

    /// The letter of its first member. Panics if it is empty.
    pub fn letter(self) -> char {
        Self::LETTERS[self.0.trailing_zeros() as usize]
    }

    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    pub fn contains(self, other: Self) -> bool {
        self & other == other
    }

    pub fn intersects(self, other: Self) -> bool {
        !(self & other).is_empty()
    }
}

impl BitOr for Privileges {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Privileges {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

impl BitAnd for Privileges {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// The kinds of objects that have privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Securable {
    Database,
    Schema,
    /// A table or a view.
    Table,
    /// A column of one.
    Column,
    Sequence,
    /// An enum.
    Type,
    /// A function, a procedure or an aggregate.
    Function,
    LargeObject,
}

impl Securable {
    /// What ALL stands for.
    pub fn all(self) -> Privileges {
        use Privileges as P;
        match self {
            Self::Database => P::CREATE | P::TEMPORARY | P::CONNECT,
            Self::Schema => P::USAGE | P::CREATE,
            Self::Table => Self::Column.all() | P::DELETE | P::TRUNCATE | P::TRIGGER | P::MAINTAIN,
            Self::Column => P::INSERT | P::SELECT | P::UPDATE | P::REFERENCES,
            Self::Sequence => P::SELECT | P::UPDATE | P::USAGE,
            Self::Type => P::USAGE,
            Self::Function => P::EXECUTE,
            Self::LargeObject => P::SELECT | P::UPDATE,
        }
    }

    /// What every role may do with a new object.
    pub fn public(self) -> Privileges {
        match self {
            Self::Database => Privileges::TEMPORARY | Privileges::CONNECT,
            Self::Type | Self::Function => self.all(),
            Self::Schema | Self::Table | Self::Column | Self::Sequence | Self::LargeObject => {
                Privileges::NONE
            }
        }
    }
}

/// What one role has granted to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AclItem {
    /// A role, or [`oids::PUBLIC`].
    pub grantee: Oid,
    /// The owner, or a role with the grant option.
    pub grantor: Oid,
    /// Not empty.
    pub privileges: Privileges,
    /// The part of them that the grantee may pass on.
    pub grantable: Privileges,
}

impl AclItem {
    /// A grant without the option to pass it on.
    pub fn new(grantee: Oid, grantor: Oid, privileges: Privileges) -> Self {
        Self { grantee, grantor, privileges, grantable: Privileges::NONE }
    }
}

/// The grants on an object, oldest first. Each pair of roles has at most one item.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acl(pub Vec<AclItem>);

impl Acl {
    /// The list of an object that no GRANT or REVOKE has named.
    pub fn initial(kind: Securable, owner: Oid) -> Self {
        let mut acl = Self::default();
        if kind != Securable::Column {
            acl.grant(AclItem::new(oids::PUBLIC, owner, kind.public()));
            acl.grant(AclItem::new(owner, owner, kind.all()));
        }
        acl
    }

    /// Adds privileges and options.
    pub fn grant(&mut self, new: AclItem) {
        match self.find(new) {
            Some(old) => {
                old.privileges |= new.privileges;
                old.grantable |= new.grantable;
            }
            None if new.privileges.is_empty() => {}
            None => self.0.push(new),
        }
    }

    /// Removes privileges and options.
    pub fn revoke(&mut self, gone: AclItem) {
        let Some(old) = self.find(gone) else { return };
        old.privileges = old.privileges - gone.privileges;
        old.grantable = old.grantable - gone.grantable - gone.privileges;
        self.0.retain(|item| !item.privileges.is_empty());
    }

    /// Keeps only what goes back to the owner through grant options, here or in the `outer` list of
    /// a column's table. So two roles cannot keep a privilege by granting it to each other.
    pub(crate) fn keep_founded(&mut self, owner: Oid, outer: &Self) {
        let mut options = BTreeMap::from([(owner, Privileges(u16::MAX))]);
        let mut pending = vec![owner];
        while let Some(grantor) = pending.pop() {
            for item in self.0.iter().chain(&outer.0).filter(|it| it.grantor == grantor) {
                let passed = item.grantable & options[&grantor];
                let known = options.entry(item.grantee).or_default();
                pending.extend((!known.contains(passed)).then_some(item.grantee));
                *known |= passed;
            }
        }
        self.0.retain_mut(|item| {
            let founded = options.get(&item.grantor).copied().unwrap_or_default();
            (item.privileges, item.grantable) =
                (item.privileges & founded, item.grantable & founded);
            !item.privileges.is_empty()
        });
    }

    /// Puts a new owner in the place of the old one.
    pub fn transfer(&mut self, old: Oid, new: Oid) {
        let swap = |role| if role == old { new } else { role };
        for item in std::mem::take(&mut self.0) {
            self.grant(AclItem {
                grantee: swap(item.grantee),
                grantor: swap(item.grantor),
                ..item
            });
        }
    }

    /// Whether the role is a grantee or a grantor.
    pub fn names(&self, role: Oid) -> bool {
        self.0.iter().any(|item| item.grantee == role || item.grantor == role)
    }

    fn find(&mut self, like: AclItem) -> Option<&mut AclItem> {
        self.0.iter_mut().find(|it| it.grantee == like.grantee && it.grantor == like.grantor)
    }
}
