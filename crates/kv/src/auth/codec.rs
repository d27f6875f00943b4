//! Encodes users and roles for the store and for snapshots, with the parts of commands.
//!
//! ```text
//! auth        flags: enabled | revision varint | users list | roles list
//! user        name bytes | flags: has a password | password bytes, if it has one
//!             | roles list | revision of the credentials varint
//! role        name bytes | permissions list
//! permission  key bytes | range_end bytes | kind u8
//! ```
//!
//! Lists are in the order of their names, so equal data has equal bytes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_codec::put_varint;

use super::{Access, Auth, Role, User};
use crate::command::DecodeError;
use crate::command::body::{Input, Part, write_flags};

impl Auth {
    /// Encodes everything.
    pub fn encode(&self) -> Vec<u8> {
        let Auth { enabled, revision, users, roles } = self;
        let mut buffer = Vec::new();
        write_flags(&mut buffer, &[*enabled]);
        revision.write(&mut buffer);
        users.write(&mut buffer);
        roles.write(&mut buffer);
        buffer
    }

    /// Decodes what [`encode`](Self::encode) returned.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Auth, DecodeError> {
        let mut input = Input::new(bytes);
        let [enabled] = input.flags()?;
        let (revision, users) = (Part::read(&mut input)?, Part::read(&mut input)?);
        let mut auth = Auth { enabled, revision, users, roles: input.read_all()? };
        auth.derive_access(|_, _| true);
        Ok(auth)
    }
}

impl Part for User {
    fn write(&self, buffer: &mut Vec<u8>) {
        let User { password, roles, credentials_revision, access: _ } = self;
        password.write(buffer);
        put_varint(buffer, roles.len() as u64);
        roles.iter().for_each(|role| role.write(buffer));
        credentials_revision.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let (password, roles): (_, Vec<String>) = (Part::read(input)?, Part::read(input)?);
        let (roles, credentials_revision) = (BTreeSet::from_iter(roles), Part::read(input)?);
        Ok(User { password, roles, credentials_revision, access: Access::default() })
    }
}

impl Part for Role {
    fn write(&self, buffer: &mut Vec<u8>) {
        self.permissions.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Role { permissions: Part::read(input)? })
    }
}

impl<K: Part + Ord, V: Part> Part for BTreeMap<K, V> {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_varint(buffer, self.len() as u64);
        for (key, value) in self {
            key.write(buffer);
            value.write(buffer);
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let mut map = BTreeMap::new();
        for _ in 0..input.decoder.varint()? {
            map.insert(K::read(input)?, V::read(input)?);
        }
        Ok(map)
    }
}
