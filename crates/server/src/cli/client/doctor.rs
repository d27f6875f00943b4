//! `quorate doctor`: finds what is wrong with a cluster or a data directory.

use quorate_client::{ClientError, Result};

use super::{Arguments, ClientOptions};
use crate::doctor::{Settings, collect, examine, examine_directory};

pub(super) async fn run(arguments: Arguments<Settings>, before: ClientOptions) -> Result<()> {
    let (member, client, output) = arguments.connect(before)?;
    let (summary, findings) = if member == Settings::default() {
        let cluster = collect(&client).await?;
        (cluster.summary(), examine(&cluster))
    } else {
        examine_directory(&member)
    };
    output.findings(&summary, &findings)?;
    match findings.iter().any(|finding| finding.is_failure) {
        true => Err(ClientError::CheckFailed),
        false => Ok(()),
    }
}
