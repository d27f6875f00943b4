//! The generated types of `peer.proto`. They are in the repository, because their generator would add 30
//! crates to every build of the library.

#[allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::all,
    clippy::too_many_lines,
    clippy::semicolon_if_nothing_returned,
    reason = "generated; the .proto file carries the documentation"
)]
mod generated {
    include!("../proto/quorate.peer.rs");
}

pub(crate) use generated::*;

#[test]
fn the_generated_types_follow_their_source() {
    const FILE: &str = "quorate.peer.rs";
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("proto");
    let (descriptors, output) =
        (protox::compile(["peer.proto"], [&folder]).unwrap(), tempfile::tempdir().unwrap());
    // With `bytes`, fields share the receive buffer. Code that keeps one must copy it.
    prost_build::Config::new()
        .bytes(["."])
        .out_dir(output.path())
        .compile_fds(descriptors)
        .unwrap();
    let read = |folder: &std::path::Path| std::fs::read(folder.join(FILE)).unwrap();
    if read(&folder) != read(output.path()) {
        panic!("copy {} to {}", output.keep().join(FILE).display(), folder.display());
    }
}
