fn main() -> std::process::ExitCode {
    quorate_server::cli::run()
}
