//! Checks that the generated types of `quorate-net` follow their source. As a test of that crate, this would
//! build the generator a second time, with other features.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

const FOLDER: &str = "../../crates/net/proto";
const FILE: &str = "quorate.peer.rs";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let descriptors = protox::compile(["peer.proto"], [FOLDER])?;
    // With `bytes`, fields share the receive buffer. Code that keeps one must copy it.
    prost_build::Config::new().bytes(["."]).compile_fds(descriptors)?;
    let (generated, stored) =
        (PathBuf::from(std::env::var("OUT_DIR")?).join(FILE), Path::new(FOLDER).join(FILE));
    if fs::read(&generated)? != fs::read(stored)? {
        println!("cargo::error=copy {} to crates/net/proto", generated.display());
    }
    Ok(())
}
