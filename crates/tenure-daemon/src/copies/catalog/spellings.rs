//! Finds the services in the cluster whose names differ only in case. As in DNS and in Consul, they are one service, but their keys have
//! different prefixes.

use tenure_agent::services::INSTANCES;
use tenure_client::{Client, Get, Txn, kv::records};

use crate::problem::Result;

/// `name` must be in lower case. It takes one request, and one more for each capital letter that is found.
pub(super) async fn find(client: &Client, name: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    // Each has the start of a spelling, which ends with a capital letter or is empty.
    let mut starts = vec![String::new()];
    while let Some(start) = starts.pop() {
        let candidates = continuations(&start, name);
        let exists = |candidate| Get::prefix(format!("{INSTANCES}{candidate}")).limit(1).keys_only();
        let response = client.txn(candidates.iter().map(exists).fold(Txn::new(), Txn::then)).await?;
        for (_, candidate) in
            candidates.into_iter().enumerate().filter(|(at, _)| !records(&response, *at).is_empty())
        {
            match candidate.strip_suffix('/') {
                Some(spelling) => found.push(spelling.to_owned()),
                None => starts.push(candidate),
            }
        }
    }
    Ok(found)
}

/// How a key can go on after `start`: with the rest of the name in lower case, or up to its next capital letter. A name has at most 120
/// bytes, so they fit into a transaction.
fn continuations(start: &str, name: &str) -> Vec<String> {
    let rest = &name[start.len()..];
    let letters = rest.char_indices().filter(|(_, letter)| letter.is_ascii_lowercase());
    let with_capital =
        letters.map(|(at, letter)| format!("{start}{}{}", &rest[..at], letter.to_ascii_uppercase()));
    with_capital.chain([format!("{start}{rest}/")]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spelling_goes_on_to_its_next_capital_letter_or_its_end() {
        assert_eq!(continuations("", "a-b"), ["A", "a-B", "a-b/"]);
        assert_eq!(continuations("A", "a-b"), ["A-B", "A-b/"]);
        assert_eq!(continuations("A-B", "a-b"), ["A-B/"]);
    }
}
