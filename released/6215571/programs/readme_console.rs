use quorate_store_service::Backend;
use quorate_console::Console;

/// Adds `/console` to the pages of a running member.
fn with_console(pages: axum::Router, member: Backend, console: Console) -> axum::Router {
    pages.merge(console.pages(member))
}

fn main() {}
