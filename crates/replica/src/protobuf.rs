//! Encodes a configuration as protobuf, for stores and for the connections between members.
//!
//! Equal configurations have equal bytes, because snapshots are compared by them: fields are in the
//! order of their numbers, lists of numbers are packed, and zero or empty fields are omitted.

use std::collections::BTreeSet;

use prost::Message;
use quorate_raft::{Configuration, Member, NodeId};

#[derive(Message)]
struct WireConfiguration {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    outgoing: Vec<u64>,
    #[prost(uint64, repeated, tag = "3")]
    learners: Vec<u64>,
    #[prost(message, repeated, tag = "4")]
    members: Vec<WireMember>,
    #[prost(uint64, tag = "5")]
    version: u64,
}

#[derive(Message)]
struct WireMember {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(fixed64, tag = "2")]
    incarnation: u64,
    #[prost(bytes = "vec", tag = "3")]
    context: Vec<u8>,
}

/// Encodes a configuration.
pub fn encode_configuration(configuration: &Configuration) -> Vec<u8> {
    let Configuration { version, voters, outgoing, learners, members } = configuration;
    let numbers = |ids: &BTreeSet<NodeId>| ids.iter().map(|id| id.0).collect();
    let [voters, outgoing, learners] = [voters, outgoing, learners].map(numbers);
    let members = members.iter().map(|(id, Member { incarnation, context })| WireMember {
        id: id.0,
        incarnation: *incarnation,
        context: context.to_vec(),
    });
    let (members, version) = (members.collect(), *version);
    WireConfiguration { voters, outgoing, learners, members, version }.encode_to_vec()
}

/// Decodes a configuration, or returns `None` if the bytes are malformed. Accepts all valid
/// protobuf: fields in any order, unknown fields, and lists that are not packed. Adds missing
/// voters and learners to `members`, as the type requires.
pub fn decode_configuration(bytes: &[u8]) -> Option<Configuration> {
    let WireConfiguration { voters, outgoing, learners, members, version } =
        WireConfiguration::decode(bytes).ok()?;
    let ids = |numbers: Vec<u64>| numbers.into_iter().map(NodeId).collect();
    let [voters, outgoing, learners] = [voters, outgoing, learners].map(ids);
    let members = members.into_iter().map(|WireMember { id, incarnation, context }| {
        (NodeId(id), Member { incarnation, context: context.into() })
    });
    let members = members.collect();
    let mut decoded = Configuration { version, voters, outgoing, learners, members };
    for replica in decoded.replicas() {
        decoded.members.entry(replica).or_default();
    }
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration() -> Configuration {
        let mut configuration = Configuration::of_voters([NodeId(1), NodeId(300)]);
        configuration.learners.insert(NodeId(2));
        configuration.members.insert(NodeId(2), Member { incarnation: 9, context: [7].into() });
        configuration.version = 5;
        configuration
    }

    #[test]
    fn a_configuration_has_these_bytes() {
        let golden = [
            10, 3, 1, 0xAC, 2, // voters
            26, 1, 2, // learners
            34, 2, 8, 1, // members
            34, 14, 8, 2, 17, 9, 0, 0, 0, 0, 0, 0, 0, 26, 1, 7, //
            34, 3, 8, 0xAC, 2, //
            40, 5, // version
        ];
        assert_eq!(encode_configuration(&configuration()), golden);
        assert_eq!(decode_configuration(&golden), Some(configuration()));
        assert_eq!(decode_configuration(&[]), Some(Configuration::default()));
    }

    /// Zeros are omitted, except in a list; a member without content is not.
    #[test]
    fn a_joint_configuration_with_extreme_values_has_these_bytes() {
        let mut configuration = Configuration::of_voters([NodeId(0)]);
        configuration.outgoing.insert(NodeId(u64::MAX));
        let member = Member { incarnation: u64::MAX, context: [].into() };
        configuration.members.insert(NodeId(u64::MAX), member);
        let largest = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1];
        let voters = [&[10, 1, 0][..], &[18, 10], &largest].concat();
        let members = [&[34, 0][..], &[34, 20, 8], &largest, &[17], &[0xFF; 8]].concat();
        let golden = [voters, members].concat();
        assert_eq!(encode_configuration(&configuration), golden);
        assert_eq!(decode_configuration(&golden), Some(configuration));
        assert_eq!(encode_configuration(&Configuration::default()), [0; 0]);
    }

    #[test]
    fn fields_may_come_in_any_order_and_be_unknown() {
        let encoded = [
            40, 1, // a version that a later one replaces
            34, 16, 26, 1, 7, 48, 0, 17, 9, 0, 0, 0, 0, 0, 0, 0, 8, 2, // a member, backwards
            24, 2, // learners, not packed
            8, 1, 8, 0xAC, 2, // voters, not packed
            51, 51, 8, 1, 52, 52, // unknown groups, one in another
            61, 1, 2, 3, 4, 65, 1, 2, 3, 4, 5, 6, 7, 8, 74, 1,
            0, // unknown fields of other types
            40, 5,
        ];
        assert_eq!(decode_configuration(&encoded), Some(configuration()));
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for malformed in [
            &[10][..],                                             // cut off
            &[10, 2, 1],                                           // too long
            &[10, 1, 0x80],                                        // a number that does not end
            &[0, 1],                                               // field 0
            &[9, 0, 0, 0, 0, 0, 0, 0, 0],                          // voters as a number of 64 bits
            &[32, 1],                                              // a member as a number
            &[34, 2, 10, 0],                                       // the id of a member as bytes
            &[42, 0],                                              // the version as bytes
            &[51],                                                 // a group that does not end
            &[51, 60],                                             // a group that ends as another
            &[52],                                                 // the end of no group
            &[54],                                                 // no wire type
            &[40, 255, 255, 255, 255, 255, 255, 255, 255, 255, 2], // 65 bits
        ] {
            assert_eq!(decode_configuration(malformed), None, "{malformed:?}");
        }
    }
}
