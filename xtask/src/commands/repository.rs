//! The commands for daily work and for releases.

use super::{Group, help, parsing, plain};
use crate::family::Family;
use crate::program::Program;
use crate::{
    book, check, costs, deny, deploy, dist, gate, reference, release, tidy, tutorials, web,
};

pub(super) const DAILY: Group = Group {
    name: "daily",
    title: "While you work",
    commands: &[
        parsing(
            "check [raft|store|sql | --no-tests]",
            "check formatting, tidy and clippy, and run the tests without processes",
            |options| match options {
                [] => Some(check::run(None)),
                ["--no-tests"] => Some(check::lints("--workspace").map(drop)),
                [family] => Some(check::run(Some(Family::parse(family)?))),
                _ => None,
            },
        ),
        plain("tidy", "check the sources: dependencies, lengths, phrases, links", tidy::run),
        parsing(
            "costs [--help]",
            "count what one operation costs, and fail if a count has risen",
            |options| Some(costs::run(options)),
        ),
        parsing(
            "reference [--check] [--program PATH]",
            "write the manual's pages of flags and metrics; with --check, compare them",
            |options| Some(reference::run(reference::Options::parse(options)?)),
        ),
        parsing(
            "tutorials [--program PATH]",
            "run the commands of the manual's tutorials",
            |options| Some(tutorials::run(Program::from_options(options)?)),
        ),
        parsing(
            "web build|test|screenshots",
            "build the pages of console and playground; check them and test them in\n\
             Chromium; take the pictures in docs/images from an optimised build",
            |options| match options {
                ["build"] => Some(web::build()),
                ["test"] => Some(web::test()),
                ["screenshots"] => Some(web::screenshots()),
                _ => None,
            },
        ),
        plain("lines", "print the lines of each crate that are not for tests", tidy::lines),
        parsing("ci [...]", "the gate; .ci/run starts it, and lists its options", |options| {
            Some(gate::run(options))
        }),
        parsing("help [GROUP|COMMAND|all]", "list commands", help),
    ],
};

pub(super) const RELEASE: Group = Group {
    name: "release",
    title: "Build and test the files of a release",
    commands: &[
        plain(
            "deny",
            "check the dependencies: licences, duplicates, sources, advisories",
            deny::run,
        ),
        parsing(
            "book [--check]",
            "write the manual as HTML to target/book; with --check, also test its search",
            |options| match options {
                [] => Some(book::run()),
                ["--check"] => Some(book::check()),
                _ => None,
            },
        ),
        parsing(
            "dist [--program PATH]",
            "build the archive, image and chart of a release, or package this program",
            |options| Some(dist::run(Program::from_options(options)?)),
        ),
        parsing(
            "release-test [--program PATH]",
            "package the program, and run the archive, image and chart. Needs root",
            |options| Some(release::run(Program::from_options(options)?)),
        ),
        parsing(
            "install-test git|crates",
            "run the demo after `cargo install --git`; or run the library's counter,\n\
             built from the packaged crates",
            |options| match options {
                ["git"] => Some(release::install::from_git()),
                ["crates"] => Some(release::install::from_packages()),
                _ => None,
            },
        ),
        plain(
            "deploy",
            "run the Helm chart under Kubernetes' control plane, and check the units\n\
             and the dashboards",
            deploy::run,
        ),
    ],
};
