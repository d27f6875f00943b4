//! What the tests of SQL need from the test kit.

pub use testkit::database::sql::{connect, rows, url};
pub use testkit::database::{Cluster, Node, S3_CREDENTIALS};
pub use testkit::process::until as eventually;
