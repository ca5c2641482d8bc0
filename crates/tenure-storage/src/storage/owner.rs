//! Checks that a start uses the data directory of its own member.

use tenure_replica::recover::Recovered;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use crate::datadir::{DataDir, DirError};
use crate::error::OpenError;
use crate::options::{Force, Fresh, StorageOptions};

/// Gives a directory without an owner its owner. Returns the members to write to the first checkpoint. If an earlier start was
/// interrupted after it wrote them, this start continues with that checkpoint.
pub(super) fn claim(
    dir: &mut DataDir,
    recovered: &Recovered,
    fresh: Option<Fresh>,
) -> Result<Vec<Member>, OpenError> {
    let Some(Fresh { origin, members }) = fresh else {
        return Err(DirError::Missing { path: dir.root().to_owned() }.into());
    };
    if recovered.state.members().next().is_none() {
        dir.claim(origin)?;
        return Ok(members);
    }
    let found = dir.identity.origin;
    if found == origin { Ok(Vec::new()) } else { Err(OpenError::OtherMember { found, expected: origin }) }
}

/// Refuses the directory of another member than the one that the peer URLs belong to. Otherwise the directory decides which member
/// this is, not the flags.
pub(super) fn check_peer_urls(
    dir: &DataDir,
    recovered: &Recovered,
    options: &StorageOptions,
) -> Result<(), OpenError> {
    // The replica reports members that cannot be read.
    let Ok(members) = recovered.members() else { return Ok(()) };
    let Some(own) = members.get(MemberId(dir.identity.origin.member)) else { return Ok(()) };
    let advertised = members.iter().find(|other| other.peer_urls == options.peer_urls);
    let listened = options.listen_peer_urls.iter().filter(|url| !own.peer_urls.contains(url));
    let listened = listened.filter_map(|url| members.iter().find(|other| other.peer_urls.contains(url)));
    let others = advertised.map(|other| (other, "--initial-advertise-peer-urls"));
    let others = others.into_iter().chain(listened.map(|other| (other, "--listen-peer-urls")));
    match others.into_iter().find(|(other, _)| other.id != own.id) {
        None => Ok(()),
        Some((other, flag)) => Err(OpenError::PeerUrlsOfOther {
            root: dir.root().to_owned(),
            flag,
            own: Box::new(own.clone()),
            other: Box::new(other.clone()),
        }),
    }
}

/// Makes this member the only one of its cluster.
pub(super) fn remove_others(
    dir: &DataDir,
    recovered: &mut Recovered,
    Force { none_lives, unix_ms }: Force,
) -> Result<(), OpenError> {
    let origin = dir.identity.origin;
    let refused = |why| OpenError::Force { root: dir.root().to_owned(), why };
    let members = recovered.members().map_err(refused)?;
    let others: Vec<_> = members.iter().filter(|member| member.id.0 != origin.member).cloned().collect();
    // Changes only memory. Nothing is written before the check, which can take a while.
    recovered.force_new_cluster(MemberId(origin.member), unix_ms).map_err(refused)?;
    none_lives(origin.cluster, &others).map_err(refused)?;
    tracing::warn!(others = others.len(), "--force-new-cluster: removing all other members from the cluster");
    tracing::warn!(
        "--force-new-cluster: this member cannot know about locks and job runs that only the others had. Their \
         holders may still be working, and a job may run again. Before clients connect, wait until the other members \
         have been down for the longest TTL of your locks and jobs (10s by default). Remove the flag: each start with \
         it compacts all history"
    );
    Ok(())
}
