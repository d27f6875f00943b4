//! Reads the entries that a database lacks.

use prost::Message;

use super::configuration::MembershipChange;
use super::messages::RaftEntry;
use super::records::SegmentReader;
use super::requests::{LoggedRequest, V2Request};
use super::scan::{EntryPlace, Log};
use crate::error::{EntryDamage, Error};

/// An entry of etcd's log.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the names say it all")]
pub struct Entry {
    pub index: u64,
    pub term: u64,
    pub change: Change,
}

/// What an entry changes.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Nothing: a new leader began its term.
    None,
    /// A request of a client or of the server itself. It may fail, as it would have in etcd.
    Request(Box<LoggedRequest>),
    /// A request for etcd's v2 store, in which etcd 3.5 publishes names and URLs of members, and
    /// the cluster's version.
    V2(V2Request),
    /// A change to the members of the cluster.
    Membership(MembershipChange),
}

/// Entries after the database's last one, in order.
#[derive(Debug)]
pub struct Entries<'a> {
    log: &'a Log,
    places: std::slice::Iter<'a, EntryPlace>,
    /// The current segment.
    segment: Option<(usize, SegmentReader)>,
}

impl Log {
    /// The entries after `after` up to `last`.
    pub(crate) fn entries(&self, after: u64, last: u64) -> Result<Entries<'_>, Error> {
        let places = self.places(after, last)?.iter();
        Ok(Entries { log: self, places, segment: None })
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let place = *self.places.next()?;
        let path = &self.log.segments[place.segment];
        Some(self.read(place).map_err(|error| error.in_file(path)))
    }
}

impl Entries<'_> {
    fn read(&mut self, entry: EntryPlace) -> Result<Entry, Error> {
        let reader = match self.segment.take() {
            Some((segment, reader)) if segment == entry.segment => reader,
            _ => SegmentReader::open(&self.log.segments[entry.segment], 0)?,
        };
        let (_, reader) = self.segment.insert((entry.segment, reader));
        reader.move_to(entry.place)?;
        let damaged = |damage| Error::Entry { offset: entry.place.offset, damage };
        let record = reader.next()?.ok_or(damaged(EntryDamage::Missing))?;
        let entry = RaftEntry::decode(&*record.data).map_err(|error| damaged(error.into()))?;
        let change = Change::decode(&entry).map_err(damaged)?;
        Ok(Entry { index: entry.index, term: entry.term, change })
    }
}

impl Change {
    fn decode(entry: &RaftEntry) -> Result<Self, EntryDamage> {
        const REQUEST: i32 = 0;
        const MEMBERSHIP: i32 = 1;
        match entry.kind {
            REQUEST if entry.data.is_empty() => Ok(Self::None),
            REQUEST => {
                let request = match LoggedRequest::decode(&*entry.data) {
                    Ok(request) => request,
                    // etcd 3.5 writes requests for its v2 store without the message around them.
                    Err(error) => {
                        // Most other requests decode as one without a method, and would be lost.
                        let request = V2Request::decode(&*entry.data).ok();
                        let request = request.filter(|request| !request.method.is_empty());
                        return request.map(Self::V2).ok_or(error.into());
                    }
                };
                if request.request.is_none() {
                    return Err(EntryDamage::UnknownRequest);
                }
                Ok(Self::Request(Box::new(request)))
            }
            MEMBERSHIP => MembershipChange::decode(&entry.data).map(Self::Membership),
            kind => Err(EntryDamage::UnknownEntry { kind }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::{Request, RoleAddRequest};

    /// etcd 3.5 publishes the name of a member in this way.
    #[test]
    fn requests_for_the_v2_store_stand_alone() {
        let request = V2Request {
            id: 7,
            method: "PUT".into(),
            path: "/0/members/bdae9bbc11dd390d/attributes".into(),
            val: "{\"name\":\"m1\"}".into(),
        };
        let data = request.encode_to_vec();
        let entry = RaftEntry { data, ..RaftEntry::default() };
        assert_eq!(Change::decode(&entry).expect("it is valid"), Change::V2(request));
    }

    /// etcd 3.5 accepts a name that is not UTF-8.
    #[test]
    fn a_request_that_cannot_be_read_is_an_error() {
        let request = Request::RoleAdd(RoleAddRequest { name: "?".into() });
        let mut data =
            LoggedRequest { request: Some(request), ..Default::default() }.encode_to_vec();
        *data.last_mut().expect("it ends with the name") = 0xff;
        let damage = Change::decode(&RaftEntry { data, ..RaftEntry::default() });
        assert!(matches!(damage, Err(EntryDamage::Protobuf(_))), "{damage:?}");
    }

    #[test]
    fn a_request_of_a_later_etcd_is_an_error() {
        // Field 2000, with the number 1.
        let entry = RaftEntry { data: vec![0x80, 0x7d, 1], ..RaftEntry::default() };
        let damage = Change::decode(&entry).expect_err("it is unknown");
        assert!(matches!(damage, EntryDamage::UnknownRequest));
    }
}
