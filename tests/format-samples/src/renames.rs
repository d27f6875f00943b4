//! Translates the names in released samples, whose files must not change, to the names in the code.
//! Our encodings store positions and tags, so a rename changes no byte.

/// The released name of a type, and its current one.
const TYPES: &[(&str, &str)] = &[
    ("range_node::Finding", "process::Finding"),
    ("range_node::Obstacle", "range_cluster::Obstacle<range_node::Address>"),
    ("range_node::Profile", "range_cluster::Profile<range_node::Address,range_node::Postscript>"),
    ("range_node::Refusal", "range_cluster::Refusal<range_node::Address>"),
    ("range_node::Seat", "range_cluster::Seat"),
    ("range_node::Stage", "range_cluster::Stage"),
    ("range_node::Standing", "range_cluster::Standing<range_node::Address>"),
    ("range_placement::Witness", "range_placement::TermReport"),
    ("sql_schema::Listing", "sql_schema::PublicationEntry"),
    ("tagged::Listing", "tagged::PublicationEntry"),
];

/// The current name of a type, the released name of a field or variant in it, and the current one.
const MEMBERS: &[(&str, &str, &str)] = &[
    ("range_cluster::SystemCall", "WitnessedTimestamps", "PolledTimestamps"),
    ("range_cluster::SystemCall", "witnesses", "voters"),
    ("range_node::Description", "guest_address", "client_address"),
    ("range_txn::Header", "witness", "term_report"),
    ("range_txn::Proof", "Witnesses", "Poll"),
    ("range_txn::Question", "Witness", "Term"),
    ("range_txn::Question", "witnesses", "voters"),
    ("range_txn::Receipted", "needs_witnesses", "needs_poll"),
    ("range_txn::Reply", "Witness", "Term"),
    ("sql_schema::Table", "listings", "publication_entries"),
    ("tagged::Part", "Listing", "PublicationEntry"),
    ("tagged::Table", "listings", "publication_entries"),
];

/// Returns a recorded line with the current names.
pub(crate) fn apply(line: &str) -> String {
    const SEPARATORS: [char; 6] = [' ', ',', '<', '>', '(', ')'];
    let owner = current_type(crate::type_of(line));
    let words = line.split_inclusive(SEPARATORS).flat_map(|word| {
        let name = word.trim_end_matches(SEPARATORS).trim_end_matches(':');
        [current_member(owner, current_type(name)), &word[name.len()..]]
    });
    words.collect()
}

fn current_type(name: &str) -> &str {
    TYPES.iter().find(|(released, _)| *released == name).map_or(name, |(_, current)| current)
}

fn current_member<'a>(owner: &str, name: &'a str) -> &'a str {
    let renamed = MEMBERS.iter().find(|(of, released, _)| *of == owner && *released == name);
    renamed.map_or(name, |(_, _, current)| current)
}
