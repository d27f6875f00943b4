//! Makes a module of each program of the last release, so that all of them link as one.
//!
//! A program's `main` is private, and `include!` rejects its inner attributes. So each module is a
//! copy of the file with an entry point at its end. Errors have the line numbers of the original.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const RELEASE: &str = "6215571";
const ENTRY_POINT: &str = "
pub(crate) fn released_main() -> ::std::process::ExitCode {
    ::std::process::Termination::report(main())
}
";

fn main() -> io::Result<()> {
    let output = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR"));
    let (mut modules, mut table) = (String::new(), String::new());
    for source in programs()? {
        let module = source.file_stem().expect("a file has a name").display();
        let name = format!("{RELEASE}-{module}");
        let copy = output.join(format!("{name}.rs"));
        fs::write(&copy, fs::read_to_string(&source)? + ENTRY_POINT)?;
        modules += &format!("#[path = {copy:?}]\nmod {module};\n");
        table += &format!("Program {{ name: {name:?}, main: {module}::released_main }},\n");
    }
    let code = format!("{modules}const PROGRAMS: &[Program] = &[\n{table}];\n");
    fs::write(output.join("programs.rs"), code)
}

fn programs() -> io::Result<Vec<PathBuf>> {
    let folder = Path::new(RELEASE).join("programs");
    println!("cargo::rerun-if-changed={}", folder.display());
    let files = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut files = files.collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "rs"));
    files.sort();
    Ok(files)
}
