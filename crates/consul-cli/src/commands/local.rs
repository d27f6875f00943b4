//! The commands that need no agent: `keygen`, `validate` and `version`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::Serialize;

use crate::frame::{
    Command, Context as _, FORMAT, Failure, FileChoice, Flag, Format, Line, Outcome, output,
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "keygen",
        summary: "Print a new key for the setting `encrypt`",
        operands: "",
        details: "",
        flags: &[],
        run: keygen,
    },
    Command {
        name: "validate",
        summary: "Check configuration files without starting an agent",
        operands: "FILE|DIRECTORY...",
        details: "",
        flags: &[&[
            Flag::value("config-file", "FILE", "the same as an operand"),
            Flag::value("config-dir", "DIRECTORY", "the same as an operand"),
            Flag::value("config-format", "FORMAT", "hcl or json: read all files of a directory"),
            Flag::switch("quiet", "print only errors"),
        ]],
        run: validate,
    },
    Command {
        name: "version",
        summary: "Print the version of Consul that the agent reports, and Quorate's",
        operands: "",
        details: "",
        flags: &[&[FORMAT]],
        run: version,
    },
];

fn keygen(_: &Line) -> Outcome {
    let mut key = [0; 32];
    SystemRandom::new().fill(&mut key).context("Error reading random data")?;
    output::line(STANDARD.encode(key))
}

fn validate(line: &Line) -> Outcome {
    line.refuse_late_flags()?;
    let paths = line.operands_with(&["config-file", "config-dir"]);
    if paths.is_empty() {
        return Err(Failure::usage("the command needs a file or directory"));
    }
    let files =
        if line.is_given("config-format") { FileChoice::All } else { FileChoice::ByExtension };
    let warnings = (line.program.validate)(&paths, files)?;
    if line.is_on("quiet") {
        return Ok(());
    }
    warnings.iter().try_for_each(output::line)?;
    output::line("Configuration is valid!")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    version: &'static str,
    revision: &'static str,
    prerelease: &'static str,
    build_date: &'static str,
    #[serde(rename = "FIPS")]
    fips: &'static str,
    #[serde(rename = "RPC")]
    rpc: Protocols,
    quorate: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Protocols {
    default: u8,
    min: u8,
    max: u8,
}

fn version(line: &Line) -> Outcome {
    let version = Version {
        version: line.program.consul_version,
        revision: line.program.commit,
        prerelease: "",
        // Builds record no date, but clients parse this field.
        build_date: "1970-01-01T00:00:01Z",
        fips: "",
        rpc: Protocols { default: 2, min: 2, max: 3 },
        quorate: quorate_version::VERSION,
    };
    match line.format()? {
        Format::Json => output::json(&version, "   "),
        Format::Pretty => {
            output::line(format_args!("Consul v{}\nQuorate {}", version.version, version.quorate))
        }
    }
}
