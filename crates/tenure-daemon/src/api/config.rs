//! The HTTP routes for configuration sets. The `ETag` of a set is the revision at which it was published.

mod formats;

use futures_util::stream;
use serde_json::json;
use tenure_agent::config::{Author, ConfigError, ConfigSet, Document, HistoryEntry, Latest};
use tenure_client::limits::TTL_MIN;
use tenure_reports::{self as reports, view};

use super::{expected_lease, expected_revision, with_age, with_tag};
use crate::{
    copies::sets::exists,
    http::{
        call::{Call, Response, invalid_parameter, json},
        events::{self, Event},
        live::{self, One},
        pages::Paging,
    },
    problem::Result,
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let prefix = call.query.text("prefix").unwrap_or_default().to_owned();
    if call.query.switch("deleted")? {
        return list_deleted(&call, paging, prefix).await;
    }
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let prefix = prefix.clone();
        async move {
            let first = String::from_utf8_lossy(&paging.start);
            let sets = ConfigSet::list_from(&agent.client, &prefix, &first, paging.limit + 1).await?;
            Ok(paging.cut(sets, |set| set.set.clone().into()))
        }
    })
    .await
}

async fn list_deleted(call: &Call, paging: Paging, prefix: String) -> Result<Response> {
    live::respond(call, move |agent| {
        let paging = paging.clone();
        let prefix = prefix.clone();
        async move {
            let first = String::from_utf8_lossy(&paging.start);
            let sets = ConfigSet::list_deleted_from(&agent.client, &prefix, &first, paging.limit + 1).await?;
            Ok(paging.cut(sets, |set| set.set.clone().into()))
        }
    })
    .await
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let format = call.query.parsed("format")?;
    if let Some(version) = call.query.parsed("version")? {
        let Document { items, order } = set.document_at(version).await?;
        return formats::respond(&call, items.into(), order, format).await;
    }
    if call.query.switch("own")? {
        let (Document { items, order }, revision) = set.own_document().await?;
        return Ok(with_tag(formats::respond(&call, items.into(), order, format).await?, revision));
    }
    if call.query.switch("consistent")? {
        let latest = set.read_ordered().await.map(|(complete, order)| Latest::ordered(&complete, order))?;
        return Ok(with_tag(
            formats::respond(&call, latest.items, latest.order, format).await?,
            latest.mod_revision,
        ));
    }
    let followed = call.agent.sets.follow(set.name()).await?;
    let latest = followed.latest.borrow().clone();
    if events::is_wanted(&call) {
        let mut index = followed.index.clone();
        index.mark_changed();
        // `null` stands for a set that does not exist.
        let versions = stream::unfold((followed, index), async |(followed, mut index)| {
            index.changed().await.ok()?;
            let latest = followed.latest.borrow().clone();
            let event = Event::new(&exists(&latest).then(|| latest.order.apply(&*latest.items)));
            Some((Ok(event), (followed, index)))
        });
        return Ok(with_age(events::respond(&call, versions)?, latest.age()));
    }
    if !exists(&latest) {
        return Err(ConfigError::NoSet(set.name().to_owned()).into());
    }
    Ok(with_age(
        with_tag(
            formats::respond(&call, latest.items.clone(), latest.order.clone(), format).await?,
            latest.mod_revision,
        ),
        latest.age(),
    ))
}

pub(crate) async fn publish(mut call: Call) -> Result<Response> {
    let (file, is_regrouped) = formats::read(&mut call).await?;
    let set = to_change(&call)?;
    let response = if call.query.has("convert") {
        call.query.required("convert")?;
        formats::respond(&call, file.items.into(), file.order, call.query.parsed("convert")?).await?
    } else {
        let version = set.replace_document(&author(&call)?, move |_| Ok(file.clone())).await?;
        published(&call, &set, version).await?
    };
    Ok(formats::with_flag(response, "tenure-reordered", is_regrouped))
}

pub(crate) async fn patch(mut call: Call) -> Result<Response> {
    let changes = formats::read(&mut call).await?.0;
    let set = to_change(&call)?;
    if call.query.has("convert") {
        return Err(invalid_parameter("convert", "is only for PUT"));
    }
    let version = set.patch_ordered(&author(&call)?, &changes).await?;
    drop(changes);
    published(&call, &set, version).await
}

pub(crate) async fn delete(call: Call) -> Result<Response> {
    let set = to_change(&call)?;
    published(&call, &set, Some(set.delete(&author(&call)?).await?)).await
}

pub(crate) async fn history(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let paging = Paging::of(&call.query)?;
    let is_reversed = call.query.switch("newest_first")?;
    live::respond(&call, move |_| {
        let set = set.clone();
        let paging = paging.clone();
        async move {
            let mut versions = set.history_entries().await?;
            if versions.is_empty() {
                set.own().await?;
            }
            let place = |HistoryEntry { version, .. }: &HistoryEntry| {
                if is_reversed { !version.version } else { version.version }
            };
            versions.sort_by_key(place);
            Ok(paging.cut(versions, |version| place(version).to_be_bytes().into()))
        }
    })
    .await
}

pub(crate) async fn override_history(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let limit = Paging::of(&call.query)?.limit;
    let shows_secrets = call.query.switch("show_secrets")?;
    live::respond(&call, move |agent| {
        let set = set.clone();
        async move {
            let mut history = reports::override_history::read(&agent.client, &set, limit).await?;
            if !shows_secrets {
                history.mask_secrets();
            }
            Ok(One(history))
        }
    })
    .await
}

pub(crate) async fn expired(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let paging = Paging::of(&call.query)?;
    live::respond(&call, move |_| {
        let set = set.clone();
        let paging = paging.clone();
        async move {
            let mut expired: Vec<_> = set.expired().await?.into_iter().map(view::Expired::from).collect();
            if expired.is_empty() && set.history().await?.is_empty() {
                set.own().await?;
            }
            // Unlike the times, which are derived from the lease clock, these do not change between pages.
            let place = |one: &view::Expired| format!("{}\0{}", one.item, one.lease).into_bytes();
            expired.sort_by_cached_key(place);
            Ok(paging.cut(expired, place))
        }
    })
    .await
}

pub(crate) async fn roll_back(mut call: Call) -> Result<Response> {
    let mut fields = call.fields().await?;
    let version = fields.required("version")?;
    fields.finish()?;
    let set = to_change(&call)?;
    published(&call, &set, set.roll_back(version, &author(&call)?.of_rollback(version)).await?).await
}

pub(crate) async fn overrides(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let paging = Paging::of(&call.query)?;
    live::respond(&call, move |agent| {
        let set = set.clone();
        let paging = paging.clone();
        async move {
            let overrides = reports::config::overrides(&agent.client, &set.read().await?).await;
            Ok(paging.cut(overrides, |one| format!("{}\0{}", one.overridden.item, one.overridden.set).into()))
        }
    })
    .await
}

pub(crate) async fn put_override(mut call: Call) -> Result<Response> {
    let mut fields = call.fields().await?;
    let value = fields.take("value").ok_or_else(|| fields.invalid("value", "is missing"))?;
    let time = fields.duration("for")?.filter(|time| *time >= TTL_MIN);
    let time = time.ok_or_else(|| fields.invalid("for", "use a duration of at least 100ms, such as 30m"))?;
    fields.finish()?;
    let set = to_change(&call)?;
    let item = item(&call)?;
    let lease = set.put_for(&author(&call)?, item, &value, time).await?;
    call.agent.sets.wait_until_visible(&set).await;
    Ok(json(&view::Overridden::new(set.name(), item, value, lease)))
}

pub(crate) async fn end_override(call: Call) -> Result<Response> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    let item = item(&call)?;
    match expected_lease(&call)? {
        Some(lease) => set.end_override_with(item, lease).await?,
        None => set.end_override(item).await?,
    }
    call.agent.sets.wait_until_visible(&set).await;
    Ok(json(&json!({"set": set.name(), "item": item})))
}

/// The name of the item, from the path or from a parameter. The parameter exists because proxies merge the slashes of a path.
fn item(call: &Call) -> Result<&str> {
    call.path.get(1).map_or_else(|| call.query.required("item"), |item| Ok(item))
}

/// The set, with the conditions of the request.
fn to_change(call: &Call) -> Result<ConfigSet> {
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    Ok(expected_revision(call)?.into_iter().fold(set, ConfigSet::if_unchanged))
}

fn author(call: &Call) -> Result<Author> {
    let text = |name| call.query.short(name);
    let author = Some(text("author")?).filter(|author| !author.is_empty());
    Ok(Author {
        author: author.unwrap_or_else(|| format!("agent@{}", call.agent.local.node.name)),
        note: text("note")?,
    })
}

async fn published(call: &Call, set: &ConfigSet, version: Option<u64>) -> Result<Response> {
    call.agent.sets.wait_until_visible(set).await;
    Ok(json(&view::Published::new(set.name(), version)))
}
