//! Pages of the lists of `/api/v1/`. The body is an array. If there is more, the header `Tenure-Next-Page` has the value for the
//! parameter `page`.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::header::HeaderValue;
use serde::Serialize;
use tenure_reports::paged::{self, Rows};

use super::call::{Builder, Query, Response, invalid_parameter, json};
use crate::problem::Result;

const ROWS_DEFAULT: usize = 100;
const ROWS_MAX: usize = 1000;

/// What a request asks for.
#[derive(Debug, Clone)]
pub(crate) struct Paging {
    pub(crate) limit: usize,
    /// What the previous page gave to [`Page::new`]. Empty for the first page.
    pub(crate) start: Vec<u8>,
}

pub(crate) struct Page<T> {
    pub(crate) rows: Vec<T>,
    next_page: Option<String>,
    /// The number of rows on all pages, if it is known.
    total: Option<usize>,
}

impl Paging {
    pub(crate) fn of(query: &Query) -> Result<Paging> {
        let limit = Paging::limit(query)?;
        let start = BASE64_URL_SAFE_NO_PAD.decode(query.text("page").unwrap_or_default());
        let start =
            start.map_err(|_| invalid_parameter("page", "use the header Tenure-Next-Page of a response"))?;
        Ok(Paging { limit, start })
    }

    pub(crate) fn limit(query: &Query) -> Result<usize> {
        let limit = query.parsed("limit")?.unwrap_or(ROWS_DEFAULT);
        if !(1..=ROWS_MAX).contains(&limit) {
            return Err(invalid_parameter("limit", format!("must be from 1 to {ROWS_MAX}")));
        }
        Ok(limit)
    }

    /// A page of rows that are sorted by their keys.
    pub(crate) fn cut<T>(&self, rows: impl IntoIterator<Item = T>, key: impl Fn(&T) -> Vec<u8>) -> Page<T> {
        paged::cut(rows, &self.start, self.limit, key).into()
    }

    /// Like [`Paging::cut`], for rows in any order. The header `Tenure-Total` of the response has their number.
    pub(crate) fn sort_and_cut<T>(&self, mut rows: Vec<T>, key: impl Fn(&T) -> Vec<u8>) -> Page<T> {
        rows.sort_by_cached_key(&key);
        Page { total: Some(rows.len()), ..self.cut(rows, key) }
    }
}

impl<T> From<Rows<T>> for Page<T> {
    fn from((rows, next): Rows<T>) -> Page<T> {
        Page::new(rows, &next)
    }
}

impl<T> Page<T> {
    /// `next` is where the next page starts, or empty.
    pub(crate) fn new(rows: Vec<T>, next: &[u8]) -> Page<T> {
        Page { rows, next_page: (!next.is_empty()).then(|| BASE64_URL_SAFE_NO_PAD.encode(next)), total: None }
    }

    /// The same page in another form.
    pub(crate) fn with_rows<U>(&self, rows: Vec<U>) -> Page<U> {
        Page { rows, next_page: self.next_page.clone(), total: self.total }
    }

    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page {
            rows: self.rows.into_iter().map(convert).collect(),
            next_page: self.next_page,
            total: self.total,
        }
    }

    pub(crate) fn respond(&self) -> Response
    where
        T: Serialize,
    {
        let mut response = json(&self.rows);
        if let Some(total) = self.total {
            response = response.with("tenure-total", total);
        }
        match &self.next_page {
            Some(next) => {
                response.with("tenure-next-page", HeaderValue::try_from(next).expect("it is base64"))
            }
            None => response,
        }
    }
}
