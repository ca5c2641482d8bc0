//! Sends a request to each member, for the facts of an explanation that are not replicated.

use std::collections::BTreeSet;

use tenure_client::{Client, etcdserverpb::Member};
use tokio::task::JoinSet;

/// Returns each answer with its endpoint. A member can answer at several endpoints, and an endpoint can belong to another cluster.
pub fn ask<F>(
    client: &Client,
    members: &[Member],
    request: impl Fn(Client) -> F,
) -> JoinSet<(String, F::Output)>
where
    F: Future<Output: Send> + Send + 'static,
{
    let known = members.iter().flat_map(|member| &member.client_ur_ls).map(String::as_str);
    let endpoints: BTreeSet<&str> = known.chain(client.endpoints()).collect();
    let mut asked = JoinSet::new();
    for endpoint in endpoints {
        let Ok(member) = client.with_endpoints([endpoint]) else { continue };
        let answer = request(member);
        let endpoint = endpoint.to_owned();
        asked.spawn(async move { (endpoint, answer.await) });
    }
    asked
}
