//! `tenure member` and `move-leader`: list and change the members of a cluster, and transfer the leadership.

use std::collections::BTreeSet;

use anyhow::Result;
use tenure_client::{Client, ClientError, etcdserverpb as pb};
use tenure_reports::{ReportError, members};
use tonic::Code;

use crate::{
    cli::{Member, MemberAdd, MemberList, MemberUpdate, Named},
    exit::{self, Failure},
    print::{self, Format, Out},
    view,
};

pub async fn member(client: &Client, command: Member, out: &mut Out) -> Result<()> {
    match command {
        Member::List(args) => list(client, &args, out).await,
        Member::Add(args) => add(client, args, out).await,
        Member::Update(args) => update(client, args, out).await,
        Member::Remove(args) => {
            let (members, id) = known(client, &args.member).await?;
            // The server refuses it, too, but etcd's error message is about members that have not started.
            if is_only_voter(&members.members, id) {
                let why = format!(
                    "member {id:016x} is the only voter and cannot be removed; promote a learner first \
                     (`tenure member promote`)"
                );
                return Err(Failure::Conflict(why).into());
            }
            // If the removed member is the only given endpoint, the other members have to confirm the removal.
            let removed = with_all_of(client, &members)?.member_remove(id).await?;
            changed(removed.header, removed.members, id, "removed", out)
        }
        Member::Promote(args) => {
            let (members, id) = known(client, &args.member).await?;
            let promoted = client.member_promote(id).await;
            let promoted = promoted.map_err(|error| why_not_promoted(error, &members.members, id))?;
            changed(promoted.header, promoted.members, id, "is a voter now", out)
        }
    }
}

/// The members, and the ID of the given one. It is looked up before the change, because etcd's errors do not say that a member does not
/// exist.
async fn known(client: &Client, named: &Named) -> Result<(pb::MemberListResponse, u64)> {
    let list = client.member_list(true).await?;
    let id = find(&list.members, named)?;
    Ok((list, id))
}

fn find(members: &[pb::Member], named: &Named) -> Result<u64, Failure> {
    let by_id = members.iter().find(|member| Some(member.id) == named.id());
    let by_name = members.iter().find(|member| member.name == named.text());
    match (by_id, by_name) {
        (Some(one), Some(other)) if one.id != other.id => Err(Failure::Conflict(format!(
            "{} is the ID of one member and the name of member {:016x}; write the ID with 16 digits",
            named.text(),
            other.id
        ))),
        (Some(member), _) | (_, Some(member)) => Ok(member.id),
        (None, None) => {
            let why =
                format!("no member has the name or ID {}; `tenure member list` shows them", named.text());
            Err(Failure::NotFound(why))
        }
    }
}

fn is_only_voter(members: &[pb::Member], id: u64) -> bool {
    let mut voters = members.iter().filter(|member| !member.is_learner);
    voters.next().is_some_and(|voter| voter.id == id) && voters.next().is_none()
}

/// The server reports a learner that was never started as not caught up. But waiting does not help in this case.
fn why_not_promoted(error: ClientError, members: &[pb::Member], id: u64) -> anyhow::Error {
    let is_refused = matches!(error, ClientError::Server { code: Code::FailedPrecondition, .. });
    let is_new = |member: &pb::Member| member.id == id && member.is_learner && member.name.is_empty();
    if is_refused && members.iter().any(is_new) {
        let why = format!(
            "learner {id:016x} has not been started yet; start it, and promote it when it has caught up"
        );
        return Failure::Conflict(why).into();
    }
    error.into()
}

/// A client with the given endpoints, followed by those of all other members.
fn with_all_of(client: &Client, list: &pb::MemberListResponse) -> Result<Client> {
    let mut urls: Vec<_> = client.endpoints().map(str::to_owned).collect();
    for url in list.members.iter().flat_map(|member| &member.client_ur_ls) {
        // An unusable URL must not prevent the others from being asked.
        if let Ok(usable) = client.with_endpoints([url]) {
            urls.extend(usable.endpoints().map(str::to_owned));
        }
    }
    let mut seen = BTreeSet::new();
    urls.retain(|url| seen.insert(url.clone()));
    Ok(client.with_endpoints(urls)?)
}

async fn list(client: &Client, args: &MemberList, out: &mut Out) -> Result<()> {
    let answer = client.member_list(!args.serializable).await?;
    match out.format() {
        Format::Table => {
            let rows: Vec<_> = answer.members.into_iter().map(row).collect();
            out.table(&["ID", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER"], &rows)?;
        }
        Format::Name => {
            for member in answer.members {
                out.line(&format!("{:016x}", member.id))?;
            }
        }
        Format::Json | Format::Yaml => out.document(&members(answer.header, answer.members))?,
    }
    Ok(())
}

fn row(member: pb::Member) -> Vec<String> {
    // The cluster learns the name when the member first starts.
    let name = if member.name.is_empty() { "(not started)".to_owned() } else { member.name };
    vec![
        format!("{:016x}", member.id),
        name,
        member.peer_ur_ls.join(","),
        if member.client_ur_ls.is_empty() { "-".to_owned() } else { member.client_ur_ls.join(",") },
        if member.is_learner { "yes" } else { "-" }.to_owned(),
    ]
}

fn members(header: Option<pb::ResponseHeader>, members: Vec<pb::Member>) -> view::Members {
    let members = members.into_iter().map(view::Member::from).collect();
    view::Members { header: header.into(), member: None, start: None, members }
}

/// The majority of two voters is two, and the second voter has not started yet.
const SINGLE_VOTER_ERROR: &str = "\
the cluster has one voter. With a second one, it is unavailable until that member runs, and the change cannot be undone before
  add it as a learner, and start it:  tenure member add NAME --peer-urls URLS --learner
  promote it when it has caught up:   tenure member promote ID
  to add it as a voter anyway:        --yes";

/// Why a member is not added. The server does not check the name, because it learns it when the member starts.
fn why_not_added(args: &MemberAdd, members: &[pb::Member]) -> Option<String> {
    if let Some(other) = members.iter().find(|member| member.name == args.name) {
        return Some(format!("{} is the name of member {:016x}; choose another name", args.name, other.id));
    }
    let voters = members.iter().filter(|member| !member.is_learner).count();
    (voters == 1 && !args.learner && !args.yes).then(|| SINGLE_VOTER_ERROR.to_owned())
}

async fn add(client: &Client, args: MemberAdd, out: &mut Out) -> Result<()> {
    if let Some(why) = why_not_added(&args, &client.member_list(true).await?.members) {
        return Err(Failure::Conflict(why).into());
    }
    let answer = client.member_add(args.peer_urls.clone(), args.learner).await?;
    let added = answer.member.unwrap_or_default();
    match out.format() {
        Format::Table => {
            let what = if added.is_learner { "learner" } else { "voter" };
            out.line(&format!(
                "member {:016x} added as {what}. Start it with an empty data directory and these settings:",
                added.id
            ))?;
            out.line("")?;
            let view::Start { name, cluster, peer_urls, state } =
                start_with(&args.name, &added, &answer.members);
            out.line(&format!("ETCD_NAME=\"{name}\""))?;
            out.line(&format!("ETCD_INITIAL_CLUSTER=\"{cluster}\""))?;
            out.line(&format!("ETCD_INITIAL_ADVERTISE_PEER_URLS=\"{peer_urls}\""))?;
            out.line(&format!("ETCD_INITIAL_CLUSTER_STATE=\"{state}\""))?;
        }
        Format::Name => out.line(&format!("{:016x}", added.id))?,
        Format::Json | Format::Yaml => {
            let start = start_with(&args.name, &added, &answer.members);
            let answer = members(answer.header, answer.members);
            out.document(&view::Members { member: Some(added.into()), start: Some(start), ..answer })?;
        }
    }
    Ok(())
}

/// The settings that the new member needs for its first start.
fn start_with(name: &str, added: &pb::Member, members: &[pb::Member]) -> view::Start {
    let cluster: Vec<_> = members
        .iter()
        .flat_map(|member| {
            // A member that has not started has no name yet, but the list needs one.
            let name = match member.name.as_str() {
                _ if member.id == added.id => name.to_owned(),
                "" => format!("{:x}", member.id),
                known => known.to_owned(),
            };
            member.peer_ur_ls.iter().map(move |url| format!("{name}={url}"))
        })
        .collect();
    view::Start {
        name: name.to_owned(),
        cluster: cluster.join(","),
        peer_urls: added.peer_ur_ls.join(","),
        state: "existing",
    }
}

async fn update(client: &Client, args: MemberUpdate, out: &mut Out) -> Result<()> {
    let (_, id) = known(client, &args.member).await?;
    let updated = client.member_update(id, args.peer_urls.clone()).await?;
    let done = format!("now has the peer URLs {}", args.peer_urls.join(","));
    changed(updated.header, updated.members, id, &done, out)
}

fn changed(
    header: Option<pb::ResponseHeader>,
    all: Vec<pb::Member>,
    id: u64,
    done: &str,
    out: &mut Out,
) -> Result<()> {
    match out.format() {
        Format::Table => out.line(&format!("member {id:016x} {done}"))?,
        Format::Name => out.line(&format!("{id:016x}"))?,
        Format::Json | Format::Yaml => out.document(&members(header, all))?,
    }
    Ok(())
}

pub async fn move_leader(client: &Client, to: &Named, out: &mut Out) -> Result<()> {
    let (list, to) = known(client, to).await?;
    let moved = members::move_leader(client, list, to).await.map_err(|error| {
        if let ReportError::NoLeader { unasked } = &error {
            unasked.iter().for_each(|why| print::warn(why));
        }
        exit::of_report(error)
    })?;
    let from = moved.from;
    match out.format() {
        Format::Table if from == to => out.line(&format!("member {to:016x} is the leader already"))?,
        Format::Table => out.line(&format!("leadership moved from {from:016x} to {to:016x}"))?,
        Format::Name => out.line(&format!("{to:016x}"))?,
        Format::Json | Format::Yaml => out.document(&moved)?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};
    use crate::exit;

    fn member(id: u64, name: &str, urls: &[&str]) -> pb::Member {
        let peer_ur_ls = urls.iter().map(|&url| url.to_owned()).collect();
        pb::Member { id, name: name.to_owned(), peer_ur_ls, ..Default::default() }
    }

    #[test]
    fn a_new_member_learns_of_every_url_of_every_member_and_its_own_name() {
        let added = member(0xa, "", &["http://d:1", "http://d:2"]);
        let all = [member(1, "n1", &["http://a:1"]), member(0xbc, "", &["http://c:1"]), added.clone()];
        let start = start_with("n4", &added, &all);
        assert_eq!(start.name, "n4");
        assert_eq!(start.cluster, "n1=http://a:1,bc=http://c:1,n4=http://d:1,n4=http://d:2");
        assert_eq!(start.peer_urls, "http://d:1,http://d:2");
    }

    #[test]
    fn a_name_that_another_member_has_is_refused_before_anything_is_done() {
        let args = |name: &str, learner, yes| MemberAdd {
            name: name.to_owned(),
            peer_urls: Vec::new(),
            learner,
            yes,
        };
        // Members that have not started have no name, so their names cannot clash.
        let one = [member(1, "n1", &[])];
        let two = [member(1, "n1", &[]), member(0xbc, "", &[])];
        for (learner, yes) in [(false, false), (false, true), (true, false)] {
            let why = why_not_added(&args("n1", learner, yes), &two).expect("refused");
            assert_eq!(why, "n1 is the name of member 0000000000000001; choose another name");
            assert_eq!(why_not_added(&args("n2", learner, yes), &two), None);
        }
        assert_eq!(why_not_added(&args("n2", false, false), &one).as_deref(), Some(SINGLE_VOTER_ERROR));
        assert_eq!(why_not_added(&args("n2", false, true), &one), None);
        assert_eq!(why_not_added(&args("n2", true, false), &one), None);
    }

    #[test]
    fn members_are_found_by_name_and_by_id() {
        let all = [member(0x8dda, "n1", &[]), member(0xbc, "", &[]), member(3, "bc", &[])];
        let find = |text: &str| {
            let cli = Cli::try_parse_from(["tenure", "move-leader", text]).expect("well formed");
            let Some(Command::MoveLeader(args)) = cli.command else { panic!("another command") };
            find(&all, &args.member).map_err(|why| why.to_string())
        };
        assert_eq!(find("n1"), Ok(0x8dda));
        assert_eq!(find("8dda"), Ok(0x8dda));
        assert_eq!(
            find("bc"),
            Err("bc is the ID of one member and the name of member 0000000000000003; write the ID with 16 digits".into())
        );
        assert_eq!(find("00000000000000bc"), Ok(0xbc));
        assert_eq!(find("0000000000000003"), Ok(3));
        assert!(find("n9").is_err_and(|why| why.contains("no member has the name or ID n9")));
    }

    #[test]
    fn the_last_voter_stays_and_learners_do_not_count() {
        let learner = pb::Member { is_learner: true, ..member(3, "n3", &[]) };
        let alone = [learner.clone(), member(1, "n1", &[])];
        assert!(is_only_voter(&alone, 1));
        assert!(!is_only_voter(&alone, 3));
        assert!(!is_only_voter(&[member(1, "n1", &[]), learner, member(2, "", &[])], 1));
    }

    #[test]
    fn a_learner_that_was_never_started_is_not_told_to_wait() {
        let refused = || ClientError::Server { code: Code::FailedPrecondition, message: "behind".into() };
        let learner = |name| pb::Member { is_learner: true, ..member(3, name, &[]) };
        let new = why_not_promoted(refused(), &[member(1, "n1", &[]), learner("")], 3);
        assert!(new.to_string().contains("has not been started yet; start it"), "{new}");
        assert_eq!(exit::code(&new), exit::CONFLICT);
        for (error, members) in [
            (refused(), [learner("n3")]),
            (refused(), [member(3, "", &[])]),
            (ClientError::Server { code: Code::Unavailable, message: "behind".into() }, [learner("")]),
        ] {
            assert_eq!(why_not_promoted(error, &members, 3).to_string(), "behind");
        }
    }
}
