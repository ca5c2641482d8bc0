//! Parses the commands of the scripts.
//!
//! ```text
//! put KEY VALUE|keep-value [lease=ID|keep-lease] [prev]      del RANGE [prev]
//! get RANGE [rev=N] [limit=N] [sort=TARGET[:asc|:desc]] [keys-only] [count-only] [mod>=N] [mod<=N] [create>=N] …
//! txn { COMPARE … ? OP ; OP … : OP … }    with COMPARE: value(RANGE)=X version(RANGE)>N lease(RANGE)!=N …
//! compact N     scrub N     grant ID TTL [parent=ID]     revoke ID     step [renew=ID,ID] [limit=N] [hold]
//! grant-all { ID TTL [parent=ID] [grace=TIME] [lifetime=TIME] [holder=TEXT] [on=RESOURCE] [if-free] [forget] [KEY=VALUE …] ; … }
//! renew ID,ID [ttl=TIME] [at-least=TIME]     revoke-all ID,ID [reason=TEXT]     use-format N
//! take-over GRACE     alarm on|off no-space|corrupt|diverged MEMBER     nothing
//! member add ID URL,URL [learner] [learners<=N]     member remove ID     member promote ID
//! member update ID URL,URL     member publish ID NAME URL,URL
//! ```
//!
//! A RANGE is `a`, `a..c` or `a..`. A time is `5s` or `500ms`. `\0` is a zero byte, `''` is empty.

use std::iter::Peekable;
use std::vec::IntoIter;

use bytes::Bytes;
use tenure_state::command::{
    Alarm, AlarmAction, Command, Compare, CompareResult, CompareTarget, DeleteRange, LeaseDetails, LeaseStep,
    LeaseTerms, MemberChange, NewLease, Op, Put, PutLease, Range, Renewal, Sort, SortOrder, SortTarget, Txn,
    Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::members::Member;

pub type Parsed<T> = Result<T, String>;

pub struct Words(Peekable<IntoIter<String>>);

impl Words {
    pub fn new(line: &str) -> Words {
        let words: Vec<_> = line.split_whitespace().map(str::to_string).collect();
        Words(words.into_iter().peekable())
    }

    pub fn next(&mut self) -> Parsed<String> {
        self.0.next().ok_or_else(|| "the line ends too early".to_string())
    }

    /// Takes the next word if it is `word`.
    pub fn takes(&mut self, word: &str) -> bool {
        self.0.next_if(|next| next == word).is_some()
    }

    /// Takes the next word if it starts with `start`, and returns the rest of it.
    pub fn option(&mut self, start: &str) -> Option<String> {
        self.0.next_if(|next| next.starts_with(start)).map(|word| word[start.len()..].to_string())
    }

    pub fn end(&mut self) -> Parsed<()> {
        self.0.peek().map_or(Ok(()), |word| Err(format!("{word} is too much")))
    }

    fn is_at(&mut self, words: &[&str]) -> bool {
        self.0.peek().is_none_or(|next| words.contains(&next.as_str()))
    }
}

/// Parses a command for the log. `None` if the verb is not one.
pub fn command(verb: &str, words: &mut Words) -> Parsed<Option<Command>> {
    Ok(Some(match verb {
        "nothing" => Command::Nothing,
        "scrub" => Command::Scrub { limit: number(&words.next()?)? as u32 },
        "step" => {
            let renew = words.option("renew=").map_or(Ok(Vec::new()), |ids| lease_ids(&ids))?;
            let limit = words.option("limit=").map_or(Ok(100), |limit| number(&limit))? as u32;
            Command::LeaseStep(LeaseStep { renew, limit, may_expire: !words.takes("hold") })
        }
        "take-over" => Command::TakeOver { grace: time(&words.next()?)? },
        "use-format" => Command::UseFormat { format: number(&words.next()?)? as u32, history_id: None },
        verb => return Ok(write(verb, words)?.map(Command::Write)),
    }))
}

fn write(verb: &str, words: &mut Words) -> Parsed<Option<Write>> {
    Ok(Some(match verb {
        "put" => Write::put(put(words)?),
        "del" => Write::DeleteRange(delete(words)?),
        "txn" => Write::txn(txn(words)?),
        "compact" => Write::compact(Revision(number(&words.next()?)?)),
        "grant" => {
            let id = lease_id(&words.next()?)?;
            let ttl = time(&words.next()?)?;
            let parent = words.option("parent=").map_or(Ok(LeaseId::NONE), |id| lease_id(&id))?;
            Write::grant_terms(LeaseTerms { parent, ..LeaseTerms::new(id, ttl) })
        }
        "grant-all" => Write::grant_all(new_leases(words)?),
        "renew" => Write::renew(Renewal {
            ids: lease_ids(&words.next()?)?,
            ttl: words.option("ttl=").map(|ttl| time(&ttl)).transpose()?,
            at_least: words.option("at-least=").map_or(Ok(Nanos::ZERO), |least| time(&least))?,
        }),
        "revoke" => Write::Revoke { id: lease_id(&words.next()?)? },
        "revoke-all" => Write::RevokeAll {
            ids: lease_ids(&words.next()?)?,
            reason: words.option("reason=").unwrap_or_default(),
        },
        "alarm" => {
            let action = match words.next()?.as_str() {
                "on" => AlarmAction::Activate,
                "off" => AlarmAction::Deactivate,
                other => return Err(format!("an alarm goes on or off, not {other}")),
            };
            let alarm = match words.next()?.as_str() {
                "no-space" => Alarm::NoSpace,
                "corrupt" => Alarm::Corrupt,
                "diverged" => Alarm::Diverged,
                other => return Err(format!("{other} is no alarm")),
            };
            let member = member_id(&words.next()?)?;
            Write::Alarm { action, member, alarm }
        }
        "member" => Write::Member(member_change(words)?),
        _ => return Ok(None),
    }))
}

fn new_leases(words: &mut Words) -> Parsed<Vec<NewLease>> {
    if !words.takes("{") {
        return Err("leases stand in braces".to_string());
    }
    let mut leases = Vec::new();
    while !words.takes("}") {
        if !words.takes(";") {
            leases.push(new_lease(words)?);
        }
    }
    Ok(leases)
}

fn new_lease(words: &mut Words) -> Parsed<NewLease> {
    let mut lease = NewLease::new(LeaseTerms::new(lease_id(&words.next()?)?, time(&words.next()?)?));
    let mut details = LeaseDetails::default();
    while !words.is_at(&[";", "}"]) {
        if words.takes("if-free") {
            lease.only_if_free = true;
        } else if words.takes("forget") {
            details.forget = true;
        } else {
            let word = words.next()?;
            let (name, value) =
                word.split_once('=').ok_or_else(|| format!("{word} is no option of a lease"))?;
            match name {
                "parent" => lease.terms.parent = lease_id(value)?,
                "grace" => details.grace = time(value)?,
                "lifetime" => details.lifetime = time(value)?,
                "holder" => details.holder = value.to_string(),
                "on" => details.resource = text(value),
                key => lease.keys.push((text(key), text(value))),
            }
        }
    }
    lease.terms = lease.terms.with(details);
    Ok(lease)
}

fn member_change(words: &mut Words) -> Parsed<MemberChange> {
    let verb = words.next()?;
    let id = member_id(&words.next()?)?;
    Ok(match verb.as_str() {
        "add" => MemberChange::Add {
            id,
            peer_urls: urls(&words.next()?),
            is_learner: words.takes("learner"),
            learners_max: words.option("learners<=").map_or(Ok(1), |max| number(&max))? as u32,
        },
        "remove" => MemberChange::Remove { id },
        "promote" => MemberChange::Promote { id },
        "update" => MemberChange::Update { id, peer_urls: urls(&words.next()?) },
        "publish" => MemberChange::Publish { id, name: words.next()?, client_urls: urls(&words.next()?) },
        other => return Err(format!("{other} is no change of a member")),
    })
}

/// The members of a new cluster, each as `ID=URL,URL`.
pub fn first_members(words: &mut Words) -> Parsed<Vec<Member>> {
    let mut members = Vec::new();
    while let Ok(word) = words.next() {
        let (id, peer_urls) = word.split_once('=').ok_or_else(|| format!("{word} is not ID=URL"))?;
        members.push(Member {
            id: member_id(id)?,
            name: String::new(),
            peer_urls: urls(peer_urls),
            client_urls: Vec::new(),
            is_learner: false,
        });
    }
    Ok(members)
}

fn urls(word: &str) -> Vec<String> {
    word.split(',').map(str::to_string).collect()
}

fn member_id(word: &str) -> Parsed<MemberId> {
    Ok(MemberId(number(word)? as u64))
}

fn put(words: &mut Words) -> Parsed<Put> {
    let key = text(&words.next()?);
    let value = if words.takes("keep-value") { None } else { Some(text(&words.next()?)) };
    let lease = if words.takes("keep-lease") {
        PutLease::Keep
    } else {
        PutLease::Set(words.option("lease=").map_or(Ok(LeaseId::NONE), |id| lease_id(&id))?)
    };
    Ok(Put { key, value, lease, prev: words.takes("prev") })
}

fn delete(words: &mut Words) -> Parsed<DeleteRange> {
    Ok(DeleteRange { range: key_range(&words.next()?), prev: words.takes("prev") })
}

pub fn range(words: &mut Words) -> Parsed<Range> {
    let mut range = Range::plain(key_range(&words.next()?));
    while !words.is_at(&[";", ":", "}"]) {
        if let Some(sort) = words.option("sort=") {
            range.sort = parse_sort(&sort)?;
        } else if words.takes("keys-only") {
            range.keys_only = true;
        } else if words.takes("count-only") {
            range.count_only = true;
        } else {
            let word = words.next()?;
            let end = word.find(|c: char| c.is_ascii_digit() || c == '-').unwrap_or(word.len());
            let (name, value) = word.split_at(end);
            let field = match name {
                "rev=" => &mut range.revision,
                "limit=" => &mut range.limit,
                "mod>=" => &mut range.mod_min,
                "mod<=" => &mut range.mod_max,
                "create>=" => &mut range.create_min,
                "create<=" => &mut range.create_max,
                _ => return Err(format!("{word} is no option of a read")),
            };
            *field = number(value)?;
        }
    }
    Ok(range)
}

fn parse_sort(sort: &str) -> Parsed<Sort> {
    let (target, order) = sort.split_once(':').unwrap_or((sort, "none"));
    let target = match target {
        "key" => SortTarget::Key,
        "version" => SortTarget::Version,
        "create" => SortTarget::Create,
        "mod" => SortTarget::Mod,
        "value" => SortTarget::Value,
        _ => return Err(format!("{target} is nothing to sort by")),
    };
    let order = match order {
        "none" => SortOrder::None,
        "asc" => SortOrder::Ascend,
        "desc" => SortOrder::Descend,
        _ => return Err(format!("{order} is no order")),
    };
    Ok(Sort { target, order })
}

pub fn txn(words: &mut Words) -> Parsed<Txn> {
    let mut txn = Txn::default();
    if !words.takes("{") {
        return Err("a transaction stands in braces".to_string());
    }
    while !words.takes("?") {
        txn.compare.push(compare(&words.next()?)?);
    }
    let mut failed = false;
    while !words.takes("}") {
        if words.takes(":") {
            failed = true;
        } else if !words.takes(";") {
            let op = op(words)?;
            if failed { txn.failure.push(op) } else { txn.success.push(op) }
        }
    }
    Ok(txn)
}

fn op(words: &mut Words) -> Parsed<Op> {
    Ok(match words.next()?.as_str() {
        "get" => Op::Range(range(words)?),
        "put" => Op::Put(put(words)?),
        "del" => Op::DeleteRange(delete(words)?),
        "txn" => Op::Txn(Box::new(txn(words)?)),
        verb => return Err(format!("{verb} is no operation")),
    })
}

/// `mod(a..c)>5`
fn compare(word: &str) -> Parsed<Compare> {
    let wrong = || format!("{word} is no comparison");
    let (target, rest) = word.split_once('(').ok_or_else(wrong)?;
    let (range, rest) = rest.split_once(')').ok_or_else(wrong)?;
    let (result, than) = [
        ("!=", CompareResult::NotEqual),
        ("=", CompareResult::Equal),
        (">", CompareResult::Greater),
        ("<", CompareResult::Less),
    ]
    .into_iter()
    .find_map(|(sign, result)| Some((result, rest.strip_prefix(sign)?)))
    .ok_or_else(wrong)?;
    let target = match target {
        "version" => CompareTarget::Version(number(than)?),
        "create" => CompareTarget::Create(number(than)?),
        "mod" => CompareTarget::Mod(number(than)?),
        "lease" => CompareTarget::Lease(number(than)?),
        "value" => CompareTarget::Value(text(than)),
        _ => return Err(wrong()),
    };
    Ok(Compare { range: key_range(range), result, target })
}

pub fn key_range(word: &str) -> KeyRange {
    match word.split_once("..") {
        None => KeyRange::One(text(word)),
        Some((start, "")) => KeyRange::From(text(start)),
        Some((start, end)) => KeyRange::Span { start: text(start), end: text(end) },
    }
}

fn text(word: &str) -> Bytes {
    if word == "''" { Bytes::new() } else { Bytes::from(word.replace("\\0", "\0")) }
}

pub fn number(word: &str) -> Parsed<i64> {
    word.parse().map_err(|_| format!("{word} is no number"))
}

pub fn lease_id(word: &str) -> Parsed<LeaseId> {
    number(word).map(LeaseId)
}

fn lease_ids(word: &str) -> Parsed<Vec<LeaseId>> {
    word.split(',').map(lease_id).collect()
}

pub fn time(word: &str) -> Parsed<Nanos> {
    if let Some(ms) = word.strip_suffix("ms") {
        Ok(Nanos::from_millis(number(ms)? as u64))
    } else if let Some(secs) = word.strip_suffix('s') {
        Ok(Nanos::from_secs(number(secs)? as u64))
    } else {
        Err(format!("{word} is no time"))
    }
}
