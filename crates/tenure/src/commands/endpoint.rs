//! `endpoint status | health | hashkv`: asks each endpoint separately. With --cluster, it asks the endpoints that the cluster knows instead
//! of the given ones.

use std::{collections::BTreeMap, future::Future, time::Instant};

use anyhow::Result;
use tenure_client::{Client, ClientError, Get, Reason, etcdserverpb as pb};
use tenure_reports::members::{Around, error_of, is_answered, why};

use super::{maintenance::Task, status};
use crate::{
    cli::{Endpoint, EndpointHashKv, EndpointHealth, EndpointStatus},
    endpoint_results::{verdict, warn_of_mixed},
    exit::{self, Failure},
    print::{self, Format, Out},
    view,
};

pub async fn endpoint(client: &Client, command: Endpoint, out: &mut Out) -> Result<()> {
    let (Endpoint::Status(EndpointStatus { asked })
    | Endpoint::Health(EndpointHealth { asked })
    | Endpoint::HashKv(EndpointHashKv { asked, .. })) = &command;
    let Around { client, unasked, .. } = if asked.cluster {
        // A serializable read, because there may be no leader.
        Around::of(client, client.member_list(false).await?).await?
    } else {
        Around::given(client)
    };
    let verdict = match command {
        Endpoint::Status(_) => status::endpoints(&client, out).await,
        Endpoint::Health(_) => health(&client, out).await,
        Endpoint::HashKv(args) => hash_kv(&client, args.rev, out).await,
    };
    out.flush()?;
    unasked.iter().for_each(|why| print::warn(why));
    match verdict {
        Ok(()) if !unasked.is_empty() => Err(Failure::Silent(exit::ERROR).into()),
        verdict => verdict,
    }
}

/// Asks all endpoints at once. The answers are in the order of the endpoints.
async fn each<T, F>(client: &Client, ask: impl Fn(Client) -> F) -> Vec<(String, Result<T, ClientError>)>
where
    T: Send + 'static,
    F: Future<Output = Result<T, ClientError>> + Send + 'static,
{
    let asked: Vec<_> = client.each().into_iter().map(|alone| tokio::spawn(ask(alone))).collect();
    let mut answers = Vec::with_capacity(asked.len());
    for (name, task) in client.endpoints().map(str::to_owned).zip(asked) {
        let answer = task.await.expect("the task neither panics nor is aborted");
        answers.push((name, answer));
    }
    answers
}

async fn health(client: &Client, out: &mut Out) -> Result<()> {
    let answers = each(client, |alone| async move {
        let began = Instant::now();
        match alone.get(Get::key("health")).await {
            // Permissions are checked last, so the member could read.
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => {}
            read => drop(read?),
        }
        let took = began.elapsed();
        // Not the list of all alarms, which includes alarms that concern only another member.
        let status = alone.status().await?;
        Ok((view::Header::from(status.header), took, status.errors))
    })
    .await;
    let answered = answers.iter().filter(|(_, answer)| is_answered(answer)).count();
    let mut heads = Vec::new();
    let mut all = Vec::with_capacity(answers.len());
    for (endpoint, answer) in answers {
        all.push(match answer {
            Ok((header, took, errors)) => {
                heads.push((endpoint.clone(), header));
                let errors: Vec<_> = errors.iter().map(|error| error_of(error, None)).collect();
                view::Health {
                    endpoint,
                    health: errors.is_empty(),
                    took_ms: took.as_secs_f64() * 1e3,
                    error: (!errors.is_empty()).then(|| errors.join("; ")),
                }
            }
            Err(error) => {
                let error = Some(why(error));
                view::Health { endpoint, health: false, took_ms: 0.0, error }
            }
        });
    }
    match out.format() {
        Format::Table => {
            let row = |one: &view::Health| {
                let took = if one.took_ms > 0.0 { format!("{:.1}ms", one.took_ms) } else { "-".to_owned() };
                let health = if one.health { "healthy" } else { "unhealthy" };
                let error = one.error.clone().unwrap_or_else(|| "-".to_owned());
                vec![one.endpoint.clone(), health.to_owned(), took, error]
            };
            out.table(&["ENDPOINT", "HEALTH", "TOOK", "ERROR"], &all.iter().map(row).collect::<Vec<_>>())?;
        }
        Format::Name => {
            for one in all.iter().filter(|one| one.health) {
                out.line(&one.endpoint)?;
            }
        }
        Format::Json | Format::Yaml => out.document(&all)?,
    }
    out.flush()?;
    let is_mixed = warn_of_mixed(heads.iter().map(|(endpoint, header)| (endpoint.as_str(), header)));
    verdict(is_mixed, all.iter().filter(|one| one.health).count(), answered, all.len())
}

async fn hash_kv(client: &Client, rev: i64, out: &mut Out) -> Result<()> {
    // All at once, so that members under load hash nearly the same revision.
    let answers = each(client, |alone| async move {
        Task::Hash.run(&alone, |patient| async move { patient.hash_kv(rev).await }).await
    })
    .await;
    let answered = answers.iter().filter(|(_, answer)| is_answered(answer)).count();
    let hashed = answers.iter().filter(|(_, answer)| answer.is_ok()).count();
    let differ = differ(answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()));
    let all: Vec<_> = answers.into_iter().map(hash_view).collect();
    match out.format() {
        Format::Table => {
            let number = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
            let row = |one: &view::HashKv| {
                let hash = number(one.hash.map(i64::from));
                Some(vec![
                    one.endpoint.clone(),
                    hash,
                    number(Some(one.hash_revision?)),
                    // Nothing was compacted yet.
                    number(one.compact_revision.filter(|revision| *revision >= 0)),
                ])
            };
            let rows: Vec<_> = all.iter().filter_map(row).collect();
            out.table(&["ENDPOINT", "HASH", "REVISION", "COMPACTED"], &rows)?;
            out.flush()?;
            for (endpoint, error) in all.iter().filter_map(|one| Some((&one.endpoint, one.error.as_ref()?))) {
                print::warn(&format!("{endpoint}: {error}"));
            }
        }
        Format::Name => {
            for hash in all.iter().filter_map(|one| one.hash) {
                out.line(&hash.to_string())?;
            }
        }
        Format::Json | Format::Yaml => out.document(&all)?,
    }
    out.flush()?;
    let is_mixed =
        warn_of_mixed(all.iter().filter_map(|one| Some((one.endpoint.as_str(), one.header.as_ref()?))));
    if differ {
        return Err(anyhow::anyhow!(
            "the data of members differs at the same revision; see docs/operations/recovery.md"
        ));
    }
    verdict(is_mixed, hashed, answered, all.len())
}

fn hash_view((endpoint, answer): (String, Result<pb::HashKvResponse, ClientError>)) -> view::HashKv {
    match answer {
        Ok(answer) => view::HashKv {
            endpoint,
            header: Some(answer.header.into()),
            hash: Some(answer.hash),
            hash_revision: Some(answer.hash_revision),
            compact_revision: Some(answer.compact_revision),
            error: None,
        },
        Err(error) => view::HashKv {
            endpoint,
            header: None,
            hash: None,
            hash_revision: None,
            compact_revision: None,
            error: Some(why(error)),
        },
    }
}

/// Hashes are comparable only if cluster, revision and compact revision are the same.
fn differ<'a>(answers: impl Iterator<Item = &'a pb::HashKvResponse>) -> bool {
    let mut seen = BTreeMap::new();
    answers.into_iter().any(|answer| {
        let cluster_id = answer.header.as_ref().map(|header| header.cluster_id);
        let history = (cluster_id, answer.hash_revision, answer.compact_revision);
        *seen.entry(history).or_insert(answer.hash) != answer.hash
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(hash: u32, hash_revision: i64, compact_revision: i64) -> pb::HashKvResponse {
        pb::HashKvResponse { hash, hash_revision, compact_revision, ..Default::default() }
    }

    #[test]
    fn hashes_are_compared_only_where_the_history_is_the_same() {
        assert!(!differ([answer(1, 5, -1), answer(1, 5, -1)].iter()));
        assert!(!differ([answer(1, 5, -1), answer(2, 6, -1), answer(3, 6, 4)].iter()));
        assert!(differ([answer(1, 5, -1), answer(9, 6, -1), answer(2, 5, -1)].iter()));
        let of = |cluster_id, hash| {
            let header = Some(pb::ResponseHeader { cluster_id, ..Default::default() });
            pb::HashKvResponse { header, ..answer(hash, 5, -1) }
        };
        assert!(!differ([of(1, 1), of(2, 2)].iter()));
        assert!(differ([of(1, 1), of(2, 2), of(1, 3)].iter()));
    }
}
