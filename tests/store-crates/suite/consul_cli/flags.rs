//! Flags in Go's syntax.

use quorate_consul_cli::frame::Flag;
use quorate_consul_cli::parts::{Arguments, FlagError, Setting};
use quorate_process::go_flags::SyntaxError;

fn parse(line: &str) -> Result<String, FlagError> {
    let flags = [Flag::switch("on", ""), Flag::value("name", "NAME", "")];
    let words = Vec::from_iter(line.split(' ').map(str::to_owned));
    let Arguments { settings, operands } = Arguments::parse(&flags, &words)?;
    assert!(words.ends_with(&operands));
    let settings = settings.iter().map(|Setting { flag, value }| format!("{flag}:{value} "));
    Ok(format!("{}| {}", String::from_iter(settings), operands.join(" ")))
}

const LINES: [(&str, &str); 4] = [
    ("-on false", "on:true | false"),
    ("--name=a=b -name -h -on=0 -", "name:a=b name:-h on:0 | -"),
    ("key -1 -h -- -on", "| key -1 -h -- -on"),
    ("-name= -- -on", "name: | -on"),
];

#[test]
fn flags_end_at_the_first_operand() {
    for (line, expected) in LINES {
        assert_eq!(parse(line).unwrap(), expected);
    }
    assert_eq!(parse("-on -h"), Err(FlagError::Help));
    assert_eq!(parse("-name"), Err(SyntaxError::NoValue("name".to_owned()).into()));
    assert_eq!(parse("-tokn=secret"), Err(SyntaxError::Unknown("tokn".to_owned()).into()));
    assert!(matches!(parse("-on=yes"), Err(FlagError::Switch { .. })));
}

#[test]
fn fuzz_flags_of_consul() {
    let samples = LINES.map(|(line, _)| line);
    quorate_fuzz::fuzz(2, &samples, |bytes| parse(&String::from_utf8_lossy(bytes)).is_ok());
}
