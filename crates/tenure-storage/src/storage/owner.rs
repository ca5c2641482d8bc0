//! Checks that a start uses the data directory of its own member.

use tenure_replica::recover::Recovered;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use crate::datadir::{DataDir, DirError};
use crate::error::OpenError;
use crate::options::{Fresh, StorageOptions};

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
