//! `quorate member ...`: lists and changes the members of the cluster.

use clap::{Args, Subcommand};
use quorate_api::proto::etcdserverpb::{MemberAddRequest, MemberUpdateRequest};
use quorate_client::Result;

use super::{Arguments, ClientOptions, EXIT_HELP};

/// The commands of `quorate member`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum MemberCommand {
    /// List the members.
    #[command(after_help = EXIT_HELP, visible_alias = "ls")]
    List(ClientOptions),
    /// Add a member, and print the environment variables to start it with
    ///
    /// The new member has no vote until it has caught up. Then it becomes a voter automatically.
    /// With --learner, it stays a learner until `quorate member promote`.
    #[command(after_help = EXIT_HELP, verbatim_doc_comment)]
    Add(Arguments<AddArguments>),
    /// Remove a member from the cluster
    ///
    /// The removed member stops, and its ID is never used again. To rejoin, it must be added as a
    /// new member with an empty data directory.
    #[command(after_help = EXIT_HELP, visible_alias = "rm", alias = "delete", verbatim_doc_comment)]
    Remove(Arguments<MemberId>),
    /// Change the peer URLs of a member
    ///
    /// The other members use the new URLs for their next connection. Restart the member with the
    /// new URLs.
    #[command(after_help = EXIT_HELP, verbatim_doc_comment)]
    Update(Arguments<UpdateArguments>),
    /// Promote a learner that has caught up to a voter.
    #[command(after_help = EXIT_HELP)]
    Promote(Arguments<MemberId>),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct AddArguments {
    /// Name of the new member.
    name: String,
    #[command(flatten)]
    urls: PeerUrls,
    /// Add the member as a learner, which receives all data but does not vote.
    #[arg(long)]
    learner: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct UpdateArguments {
    #[command(flatten)]
    member: MemberId,
    #[command(flatten)]
    urls: PeerUrls,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct PeerUrls {
    /// Comma-separated URLs where other members reach this one, as http://host:port.
    #[arg(long, value_name = "URLS", value_delimiter = ',', required = true)]
    peer_urls: Vec<String>,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct MemberId {
    /// Member ID in hexadecimal, as `quorate member list` prints it.
    #[arg(value_parser = member_id)]
    pub(super) id: u64,
}

fn member_id(text: &str) -> Result<u64, &'static str> {
    u64::from_str_radix(text, 16)
        .map_err(|_| "expected a hexadecimal member ID, as `quorate member list` prints it")
}

pub(super) async fn execute(command: MemberCommand, before: ClientOptions) -> Result<()> {
    match command {
        MemberCommand::List(options) => {
            let (client, output) = options.connect(before)?;
            output.members(&client.member_list().await?)
        }
        MemberCommand::Add(arguments) => {
            let (add, client, output) = arguments.connect(before)?;
            let AddArguments { name, urls: PeerUrls { peer_urls }, learner } = add;
            let request = MemberAddRequest { peer_urls, is_learner: learner };
            output.member_added(&name, &client.member_add(request).await?)
        }
        MemberCommand::Remove(arguments) => {
            let (MemberId { id }, client, output) = arguments.connect(before)?;
            output.member_changed(id, "removed from", client.member_remove(id).await?.header)
        }
        MemberCommand::Update(arguments) => {
            let (update, client, output) = arguments.connect(before)?;
            let UpdateArguments { member: MemberId { id }, urls: PeerUrls { peer_urls } } = update;
            let request = MemberUpdateRequest { id, peer_urls };
            output.member_changed(id, "updated in", client.member_update(request).await?.header)
        }
        MemberCommand::Promote(arguments) => {
            let (MemberId { id }, client, output) = arguments.connect(before)?;
            output.member_changed(id, "promoted in", client.member_promote(id).await?.header)
        }
    }
}
