//! The first start with an empty directory: the member either creates a new cluster with others, or joins an existing one. Later starts
//! ignore the flags for this, unless the cluster has never formed.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use tenure_replica::Start;
use tenure_replica::disk::wal::Origin;
use tenure_state::members::Member;
use tenure_storage::Fresh;

use super::ask::{self, Found, Known};
use super::discovery::discover;
use crate::config::identity::Identity;
use crate::config::{Config, InitialMember};
use crate::tls::Tls;

/// Maximum time for one member to return the list of members.
const ASK_MAX: Duration = Duration::from_secs(5);
/// The members that are asked may not know yet that this one was added.
const BEHIND_MAX: Duration = Duration::from_secs(10);
/// Maximum time for another member to show that it is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the configuration with the members from DNS, if it asks for them, and what to write into the directory.
pub(crate) fn first_start(given: &Config, tls: Option<&Tls>) -> anyhow::Result<(Config, Fresh)> {
    let config = match &given.discovery {
        Some(discovery) => discover(given, discovery)?,
        None => given.clone(),
    };
    let fresh = if config.joins {
        // The member may have been added with the URL in its DNS record, or with those in its flags.
        join(&config, &[&config.advertise_peer_urls, &given.advertise_peer_urls], tls)?
    } else {
        config.new_cluster()
    };
    Ok((config, fresh))
}

fn join(config: &Config, own: &[&[String]], tls: Option<&Tls>) -> anyhow::Result<Fresh> {
    let others = others(config);
    let give_up = Instant::now() + BEHIND_MAX;
    let mut said = String::new();
    loop {
        let known = ask::ask_members(tls, &others, ASK_MAX).context(
            "cannot join the cluster (--initial-cluster-state=existing); its members must be running",
        )?;
        match find(&known, own) {
            Ok(member) => {
                let origin = Origin { cluster: known.cluster, member: member.id.0 };
                return Ok(Fresh { origin, members: Vec::new() });
            }
            Err(why) if Instant::now() > give_up => bail!(why),
            Err(why) => {
                if said != why {
                    tracing::info!("waiting, because the other members may not know it yet: {why}");
                    said = why;
                }
                thread::sleep(RETRY_INTERVAL);
            }
        }
    }
}

/// The peer URLs of the other members, according to the flags.
pub(crate) fn others(config: &Config) -> Vec<String> {
    let all = config.initial_cluster.iter().flat_map(|member| &member.peer_urls);
    all.filter(|url| !config.advertise_peer_urls.contains(url)).cloned().collect()
}

/// Refuses the directory of a member that has always been alone, if the flags list others. Each of them would run as a cluster of its own,
/// and clients that know all would get the same lock from each. Warns about other flags that seem to belong to another directory.
pub(crate) fn check_members(config: &Config, identity: &Identity, start: &Start) -> anyhow::Result<()> {
    // The start reports an entry that cannot be decoded.
    let Ok(members) = start.members_at_end() else { return Ok(()) };
    let is_alone = members.iter().count() == 1 && members.gone().next().is_none();
    let discovered = match &config.discovery {
        Some(discovery) if is_alone && start.has_never_run() => Some(discover(config, discovery)?),
        _ => None,
    };
    let config = discovered.as_ref().unwrap_or(config);
    let strangers = strangers(config, identity, members.iter());
    if strangers.is_empty() {
        return Ok(());
    }
    let root = config.data_dir.display();
    let cluster = identity.cluster;
    let names = strangers.join(", ");
    if is_alone {
        bail!(
            "{root} belongs to a cluster of only this member (cluster {cluster:016x}), but the flags also list others \
             ({names}). If you restored it, delete it, and restore each member with its --name, \
             --initial-advertise-peer-urls and --initial-cluster. If the others run, move it away, and replace this member \
             (docs/operations/cluster.md). If it should run alone, remove the others from --initial-cluster"
        );
    }
    let others = members.iter().filter(|member| member.id != identity.member);
    let urls: Vec<_> = others.map(|member| member.peer_urls.join(",")).collect();
    // The flags of a member that was forced, or whose cluster has shrunk, still list the former members.
    if !urls.is_empty() {
        tracing::warn!(
            "{root} belongs to cluster {cluster:016x}, whose other members are at {}, but --initial-cluster lists none of \
             them (only {names}). The flag is ignored, because the directory is not empty. If the members moved or were \
             replaced, correct --initial-cluster. If not, this is the wrong --data-dir",
            urls.join(", ")
        );
    }
    Ok(())
}

/// Whether to discard a directory that was used before, because it has only the flags of a cluster that never formed, and they were
/// corrected.
///
/// This cannot create a second cluster. If the first one has formed, a majority of its members has voted. They keep their directories, and
/// the others are too few, because the new cluster must have the same members.
pub(crate) fn starts_over(config: &Config, identity: &Identity, start: &Start, tls: Option<&Tls>) -> bool {
    if config.force_new_cluster || !start.is_unformed() || config.identity().cluster == identity.cluster {
        return false;
    }
    let old: BTreeSet<_> = start.state.members().map(|member| &member.name).collect();
    let why = if config.joins {
        "--initial-cluster-state is existing"
    } else if old != config.initial_cluster.iter().map(|member| &member.name).collect() {
        "--initial-cluster does not list the same names as at the first start"
    } else if has_formed(config, identity.cluster, tls) {
        "the cluster has formed without this member"
    } else {
        tracing::warn!(
            "the cluster has never formed, so this member starts again with the new --initial-cluster"
        );
        return true;
    };
    let urls: Vec<_> = start.state.members().map(|member| member.peer_urls.join(",")).collect();
    tracing::warn!(
        "this member has never seen a leader, and keeps the peer URLs of its first start ({}), because {why}. If they are \
         wrong and no member has ever had a leader, stop all members, delete the data directory of each, and start them with \
         the right flags. If the others have a leader, correct the URLs with `tenure member update`",
        urls.join(", ")
    );
    false
}

/// Whether a member at one of the new URLs belongs to this cluster, and has had a leader. Members publish their client URLs through it.
fn has_formed(config: &Config, cluster: u64, tls: Option<&Tls>) -> bool {
    let answers =
        others(config).into_iter().filter_map(|url| ask::ask_members(tls, &[url], PROBE_TIMEOUT).ok());
    let mut members = answers.filter(|known| known.cluster == cluster).flat_map(|known| known.members);
    members.any(|member| !member.client_urls.is_empty())
}

/// The names of the other members in `--initial-cluster`, if the directory has none of them among its `members`. The flag becomes outdated
/// with each membership change, so one known member is enough.
fn strangers<'a>(
    config: &'a Config,
    identity: &Identity,
    members: impl Iterator<Item = &'a Member>,
) -> Vec<&'a str> {
    let (own, others): (Vec<_>, Vec<_>) = members.partition(|member| member.id == identity.member);
    let Some(own) = own.first() else { return Vec::new() };
    let named = |member: &&InitialMember| {
        let is_at = |urls: &[String]| member.peer_urls.iter().any(|url| urls.contains(url));
        member.name != config.name && !is_at(&own.peer_urls) && !is_at(&config.advertise_peer_urls)
    };
    let named: Vec<_> = config.initial_cluster.iter().filter(named).collect();
    let is_named = |other: &&Member| {
        other.peer_urls.iter().any(|url| named.iter().any(|member| member.peer_urls.contains(url)))
    };
    if others.iter().any(is_named) {
        Vec::new()
    } else {
        named.iter().map(|member| member.name.as_str()).collect()
    }
}

/// Checks that the other members have stopped, before `--force-new-cluster` removes them. Fails if one of them runs or may run. A paused
/// process, for example, accepts connections but does not answer.
pub(crate) fn check_others_stopped(cluster: u64, others: &[Member]) -> Result<(), String> {
    let places: Vec<_> =
        others.iter().flat_map(|member| member.peer_urls.iter().map(move |url| (member, url))).collect();
    let urls: Vec<_> = places.iter().map(|(_, url)| (*url).clone()).collect();
    let found = ask::probe_all(&urls, PROBE_TIMEOUT).map_err(|error| error.to_string())?;
    for ((Member { id, name, .. }, url), found) in places.into_iter().zip(found) {
        match found {
            Found::MemberOf(found) if found == cluster => {
                return Err(format!(
                    "member {id} ({name}) still runs at {url}. --force-new-cluster removes all other members, with \
                     writes that only they have; use it only if they are lost. Stop them, or start without the flag, \
                     also if it is left from an earlier start"
                ));
            }
            Found::Somebody(why) => {
                return Err(format!(
                    "something listens at {url}, the address of member {id} ({name}), but does not identify itself \
                     ({why}). It may be this member, paused or overloaded. --force-new-cluster is only for the case \
                     that all other members are lost: end its process first. If another program listens there, stop \
                     it, or block connections from this machine to it during this start"
                ));
            }
            Found::MemberOf(_) | Found::Nobody => {}
        }
    }
    Ok(())
}

/// Finds this member in the cluster. It must have been added with one of its lists of peer URLs, and must not have been started before.
fn find<'a>(known: &'a Known, own: &[&[String]]) -> Result<&'a Member, String> {
    let same = |member: &&Member| {
        let mut urls = member.peer_urls.clone();
        urls.sort_unstable();
        own.contains(&&urls[..])
    };
    let Some(member) = known.members.iter().find(same) else {
        return Err(format!(
            "no member of cluster {:016x} has the peer URLs {} (--initial-advertise-peer-urls); first add this member \
             with `tenure member add`",
            known.cluster,
            own[0].join(",")
        ));
    };
    if !member.name.is_empty() {
        return Err(format!(
            "member {} of cluster {:016x} has these peer URLs, but was started before, as {:?}. Start it with its old \
             data directory. If that is lost, remove the member and add it again",
            member.id, known.cluster, member.name
        ));
    }
    Ok(member)
}

#[cfg(test)]
mod tests {
    use tenure_state::ids::MemberId;

    use super::*;
    use crate::config::Asked;

    /// The strangers for member `a` at http://a:1 with this `--initial-cluster`, if the directory has the members `a` and `others`.
    fn strangers_of(initial_cluster: &str, others: &[&str]) -> String {
        let args = ["--name=a", "--data-dir=/nonexistent", "--initial-cluster", initial_cluster];
        let Ok(Asked::Serve(config, _)) = Config::read(args.map(str::to_owned), []) else { panic!("flags") };
        let member = |(id, url): (u64, &&str)| Member {
            id: MemberId(id),
            name: String::new(),
            peer_urls: vec![(*url).to_owned()],
            client_urls: Vec::new(),
            is_learner: false,
        };
        let members: Vec<_> = (1..).zip([&["http://a:1"], others].concat().iter()).map(member).collect();
        strangers(&config, &config.identity_in(7, MemberId(1)), members.iter()).join(", ")
    }

    #[test]
    fn flags_that_list_none_of_the_members_are_noticed() {
        let three = "a=http://a:1,b=http://b:1,c=http://c:1";
        assert_eq!(strangers_of(three, &[]), "b, c");
        assert_eq!(strangers_of(three, &["http://x:1", "http://y:1"]), "b, c");
    }

    #[test]
    fn membership_changes_do_not_look_like_another_cluster() {
        let three = "a=http://a:1,b=http://b:1,c=http://c:1";
        for (flag, others) in [
            (three, &["http://b:1", "http://c:1"][..]),
            // Members were removed and added.
            (three, &["http://c:1"]),
            (three, &["http://c:1", "http://d:1", "http://e:1"]),
            // The cluster began with a single member, and may have grown.
            ("a=http://a:1", &[]),
            ("a=http://a:1", &["http://b:1"]),
            // A single member whose URL has changed.
            ("a=http://new:1", &[]),
        ] {
            assert_eq!(strangers_of(flag, others), "", "{flag} {others:?}");
        }
    }

    #[test]
    fn a_member_finds_itself_by_where_it_is_reached() {
        let member = |id, name: &str, peer_urls: &[&str]| Member {
            id: MemberId(id),
            name: name.to_owned(),
            peer_urls: peer_urls.iter().map(|url| (*url).to_owned()).collect(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let members = vec![
            member(1, "one", &["http://a:1"]),
            member(2, "", &["http://b:2", "http://b:1"]),
            member(3, "", &["http://c:1"]),
        ];
        let known = Known { cluster: 7, members };
        let find = |urls: &[&str]| {
            let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
            find(&known, &[&urls]).map(|member| member.id.0)
        };
        assert_eq!(find(&["http://b:1", "http://b:2"]), Ok(2));
        assert_eq!(find(&["http://c:1"]), Ok(3));
        assert!(
            find(&["http://b:1"])
                .unwrap_err()
                .contains("no member of cluster 0000000000000007 has the peer URLs http://b:1")
        );
        assert!(find(&["http://a:1"]).unwrap_err().contains(
            "member 0000000000000001 of cluster 0000000000000007 has these peer URLs, but was started"
        ));
    }
}
