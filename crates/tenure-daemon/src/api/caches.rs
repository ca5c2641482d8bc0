//! The HTTP route that lists the prefixes which allow strict caches, like `tenure cache ls`. Writes under such a prefix are answered
//! only when no cache can return the old value.

use serde::Serialize;
use tenure_client::CachePrefix;
use tenure_reports::view::Text;

use crate::{
    http::{
        call::{Call, Response},
        live::{self, One},
    },
    problem::Result,
};

#[derive(Serialize)]
struct Row {
    prefix: Text,
    caches: u32,
    revision: i64,
}

/// The cluster allows only 100 prefixes, so the list has no pages.
pub(crate) async fn list(call: Call) -> Result<Response> {
    live::respond(&call, |agent| async move {
        let prefixes = agent.client.cache_prefixes().await?;
        let row = |one: CachePrefix| Row {
            prefix: Text(one.prefix),
            caches: one.cache_count,
            revision: one.revision,
        };
        Ok(One(prefixes.into_iter().map(row).collect::<Vec<_>>()))
    })
    .await
}
