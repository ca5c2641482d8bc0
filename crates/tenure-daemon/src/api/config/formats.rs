//! The items of a set in the body of a request or a response, as JSON or in another file format.

use std::sync::Arc;

use hyper::header::HeaderValue;
use tenure_agent::config::{
    ConfigError, ConfigSet, Document, Order,
    files::{FileErrorKind, FileFormat},
    items::Items,
};

use crate::{
    http::call::{BODY_BYTES_MAX, Builder, Call, Response, content, invalid_parameter, json},
    problem::{Place, Problem, Result},
};

/// In the formats other than JSON, each value and each level of nesting needs one of these characters.
const SEPARATORS: &[u8] = b"\r\n,:=.-?[{";

/// An estimate of the memory for what follows a separator, once it is parsed.
const PARSED_BYTES_PER_SEPARATOR: usize = 384;

/// The same for all that the aliases of YAML may add.
const PARSED_ALIAS_BYTES: usize = 56 << 20;

/// Flat formats repeat the names of all objects around an item.
const FILE_BYTES_MAX: usize = 8 << 20;

/// Reads the items in the body. Like `tenure config import`, it refuses what would lose a value, such as two items with the same name.
/// Also returns whether the nesting of the set has moved items of a flat file.
pub(super) async fn read(call: &mut Call) -> Result<(Document, bool)> {
    let format = call.query.parsed("format")?.unwrap_or(FileFormat::Json);
    let document = call.query.parsed::<usize>("document")?;
    if document.is_some() && format != FileFormat::Yaml {
        return Err(invalid_parameter("document", "is only for format=yaml"));
    }
    let bytes = body(call, format).await?;
    if format == FileFormat::Json && bytes.trim_ascii().is_empty() {
        return Err(Problem::invalid("the body is empty; send the items as a JSON object"));
    }
    let parse = move || format.read_ordered(&bytes, document);
    let file = if format == FileFormat::Json { parse() } else { call.agent.compute(parse).await? };
    let file = file.map_err(|error| {
        Problem::invalid(format!("the body: {error}")).at(match error.kind() {
            FileErrorKind::Encoding => Some(Place::Encoding),
            FileErrorKind::SeveralDocuments => Some(Place::SeveralDocuments),
            FileErrorKind::Content => error.line().map(Place::Line),
        })
    })?;
    // A file with only comments must not remove all items.
    if file.items.is_empty() && format != FileFormat::Json && call.query.text("convert").is_none() {
        return Err(Problem::invalid("the body contains no items"));
    }
    if !format.is_flat() {
        return Ok((file, false));
    }
    let set = ConfigSet::new(&call.agent.client, &call.path[0])?;
    match set.read().await {
        Ok(complete) => Ok(format.restore_ordered(file, &complete.items())),
        Err(ConfigError::Client(error)) => Err(error.into()),
        // There is no set yet, or the file repairs it.
        Err(_) => Ok((file, false)),
    }
}

/// Reads the body, and waits until there is memory to parse it.
async fn body(call: &mut Call, format: FileFormat) -> Result<Vec<u8>> {
    if format == FileFormat::Json {
        return call.json_bytes(BODY_BYTES_MAX).await;
    }
    let bytes = call.bytes(BODY_BYTES_MAX).await?;
    let separator_count = bytes.iter().filter(|byte| SEPARATORS.contains(byte)).count();
    let may_have_aliases = format == FileFormat::Yaml && bytes.contains(&b'&') && bytes.contains(&b'*');
    let alias_bytes = if may_have_aliases { PARSED_ALIAS_BYTES } else { 0 };
    call.memory
        .extend(call.agent.reserve_parsed(separator_count * PARSED_BYTES_PER_SEPARATOR + alias_bytes).await?);
    Ok(bytes)
}

/// With a format, the response is the file that `tenure config export` writes.
pub(super) async fn respond(
    call: &Call,
    items: Arc<Items>,
    order: Order,
    format: Option<FileFormat>,
) -> Result<Response> {
    let is_kept = order.is_kept();
    let response = match format {
        Some(format) => file(call, items, order, format).await?,
        None => json(&order.apply(&*items)),
    };
    Ok(with_flag(response, "tenure-keeps-order", is_kept))
}

pub(super) fn with_flag(response: Response, header: &'static str, is_set: bool) -> Response {
    if is_set { response.with(header, HeaderValue::from_static("true")) } else { response }
}

async fn file(call: &Call, items: Arc<Items>, order: Order, format: FileFormat) -> Result<Response> {
    let kind = if format == FileFormat::Json { "application/json" } else { "text/plain; charset=utf-8" };
    let file =
        call.agent.compute(move || format.write_ordered(&items, &order)).await?.map_err(Problem::invalid)?;
    if file.len() > FILE_BYTES_MAX {
        return Err(Problem::invalid(
            "the file would exceed 8 MiB; use another format, or `tenure config export`",
        ));
    }
    Ok(content(kind, file))
}
