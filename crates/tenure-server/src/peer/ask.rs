//! Queries other members outside of Raft. A joining member asks for the list of members, and checks that it is still on that list.
//! `--force-new-cluster` checks whether the members that it would remove are still running.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tenure_proto::peer as pb;
use tenure_state::members::Member;
use tokio::time::{sleep, timeout};

use super::connect;
use super::hello::{FORMAT, member_from_pb};
use super::link::Link;
use super::roster::Roster;
use crate::tls::Tls;

/// Members may not know yet that this member was added. It may be missing from their answers this many times.
const MISSING_MAX: u32 = 10;

/// The answer of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) cluster: u64,
    pub(crate) members: Vec<Member>,
}

/// Asks at one peer URL after the other, for at most `each`. Returns the first answer, or the reasons why there was none. Blocks.
pub(crate) fn ask_members(tls: Option<&Tls>, urls: &[String], each: Duration) -> anyhow::Result<Known> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let answer = runtime.block_on(async {
        let mut failures = Vec::new();
        for url in urls {
            match timeout(each, ask(tls, url, each)).await {
                Ok(Ok(known)) => return Ok(known),
                Ok(Err(error)) => failures.push(format!("{error:#}")),
                Err(_) => failures.push(format!("{url} does not answer")),
            }
        }
        bail!("no member returned the list of members: {}", failures.join("; "))
    });
    // Does not wait for pending name lookups.
    runtime.shutdown_background();
    answer
}

/// What was found at a peer URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// Nothing accepts connections.
    Nobody,
    /// A member of the cluster with this ID.
    MemberOf(u64),
    /// A process that accepts connections but does not identify itself. Has the reason.
    Somebody(String),
}

/// Checks all URLs at the same time. Blocks, but only for a few times `each`.
pub(crate) fn probe_all(urls: &[String], each: Duration) -> io::Result<Vec<Found>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let probes: Vec<_> = urls.iter().map(|url| runtime.spawn(probe(url.clone(), each))).collect();
    let found = runtime.block_on(async {
        let mut found = Vec::new();
        for task in probes {
            found.push(task.await?);
        }
        Ok(found)
    });
    // Does not wait for pending name lookups.
    runtime.shutdown_background();
    found
}

/// If a member is removed before any other one has connected to it, none tells it to stop. So until it knows its cluster, it asks whether
/// it is still a member, and tells the loop if it is not. While it is a member, it dials the others.
pub(super) async fn still_belongs(roster: Rc<Roster>) {
    let me = &roster.me;
    let every = roster.me.election_timeout;
    let mut missing = 0;
    loop {
        sleep(every).await;
        if roster.known().is_some() {
            return;
        }
        let mut answers = 0;
        let mut listed = false;
        for url in &me.seed_urls {
            let Ok(Ok(known)) = timeout(every, ask(me.tls.as_deref(), url, every)).await else { continue };
            if known.cluster == me.cluster {
                answers += 1;
                if known.members.iter().any(|member| member.id == me.member) {
                    listed = true;
                    // They may not be able to dial this member, but can answer if it dials them.
                    for other in known.members.iter().filter(|member| member.id != me.member) {
                        roster.dial(other.id, &other.peer_urls, true);
                    }
                }
            }
        }
        // A minority may not know yet that this member was added, but a majority knows.
        let is_missing = !listed && 2 * answers > me.seed_urls.len();
        missing = if is_missing { missing + 1 } else { 0 };
        if missing >= MISSING_MAX {
            missing = 0;
            let why = format!(
                "member {} was removed from cluster {:016x} before it joined; to let it join, add it again",
                me.member, me.cluster
            );
            roster.halt(why, true);
        }
    }
}

async fn probe(url: String, each: Duration) -> Found {
    // This includes the name lookup, and there may be several addresses.
    let stream = match timeout(3 * each, connect::connect(None, &url, each)).await {
        Ok(Ok(stream)) => stream,
        // That something listens is enough to know.
        Ok(Err(error)) if error.needs_tls() => return Found::Somebody("it uses TLS".to_owned()),
        _ => return Found::Nobody,
    };
    match ask_on(stream, &url, each).await {
        Ok(known) => Found::MemberOf(known.cluster),
        Err(error) => Found::Somebody(format!("{error:#}")),
    }
}

async fn ask(tls: Option<&Tls>, url: &str, wait: Duration) -> anyhow::Result<Known> {
    let stream = connect::connect(tls, url, wait).await?;
    ask_on(stream, url, wait).await
}

async fn ask_on(stream: Link, url: &str, wait: Duration) -> anyhow::Result<Known> {
    let hello = pb::Hello { format: FORMAT, purpose: pb::Purpose::Members.into(), ..pb::Hello::default() };
    let (_, _, answer) = connect::say_hello(stream, url, &hello, wait).await?;
    match answer {
        pb::answer::Answer::Members(members) => Ok(Known {
            cluster: members.cluster,
            members: members.members.into_iter().map(member_from_pb).collect(),
        }),
        pb::answer::Answer::Refusal(refusal) => bail!("{url}: {}", refusal.why),
        _ => Err(anyhow::anyhow!("it sent an unexpected answer")).context(url.to_owned()),
    }
}
