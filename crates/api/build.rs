//! Compiles the `.proto` files in Rust, so that `protoc` need not be installed.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use protox::file::File;
use protox::prost::Message;
use protox::prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

/// The files with services. Imports are found from here.
const PROTO_FILES: [&str; 4] =
    ["etcd/rpc.proto", "etcd/lock.proto", "etcd/election.proto", "quorate/migration.proto"];
const PROTO_DIR: &str = "proto";
/// Messages with passwords, hashes or tokens.
const SECRET_MESSAGES: [&str; 5] = [
    ".quorate.FollowRequest",
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
];
/// The output file with the descriptors of etcd's API, for the JSON gateway.
const DESCRIPTORS: &str = "etcd_descriptors.bin";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PROTO_DIR}");
    println!("cargo::rerun-if-changed=build.rs");
    let descriptors = protox::compile(PROTO_FILES, [PROTO_DIR])?;
    let described = with_names_of_etcd(&descriptors)?.encode_to_vec();
    fs::write(Path::new(&env::var("OUT_DIR")?).join(DESCRIPTORS), described)?;
    tonic_prost_build::configure()
        // Slices of the receive buffer. Copy what must outlive the request.
        .bytes(".")
        // `proto.rs` prints them without passwords and tokens.
        .skip_debug(SECRET_MESSAGES)
        .compile_fds(descriptors)?;
    Ok(())
}

/// The descriptors, with etcd's names of fields. These are the `json_name`s in the
/// sources. The compiled descriptors have a `json_name` for every field, so the sources are parsed
/// again.
fn with_names_of_etcd(compiled: &FileDescriptorSet) -> Result<FileDescriptorSet, Box<dyn Error>> {
    let mut files = Vec::new();
    for file in &compiled.file {
        let source = fs::read_to_string(Path::new(PROTO_DIR).join(file.name()))?;
        let parsed = File::from_source(file.name(), &source)?;
        let mut file = file.clone();
        rename_fields(&mut file, parsed.file_descriptor_proto());
        files.push(file);
    }
    Ok(FileDescriptorSet { file: files })
}

fn rename_fields(file: &mut FileDescriptorProto, parsed: &FileDescriptorProto) {
    for (message, parsed) in file.message_type.iter_mut().zip(&parsed.message_type) {
        rename_in_message(message, parsed);
    }
}

fn rename_in_message(message: &mut DescriptorProto, parsed: &DescriptorProto) {
    for (field, parsed) in message.field.iter_mut().zip(&parsed.field) {
        if let Some(name) = &parsed.json_name {
            field.name = Some(name.clone());
        }
    }
    for (inner, parsed) in message.nested_type.iter_mut().zip(&parsed.nested_type) {
        rename_in_message(inner, parsed);
    }
}
