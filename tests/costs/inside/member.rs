//! A member of the library for callgrind, with the allocator of the servers.

mod library;

fn main() -> anyhow::Result<()> {
    quorate_allocator::start();
    library::run()
}
