//! Finds the members for a first start in DNS, as etcd does with `--discovery-srv`. Later starts take them from the data directory.
//!
//! Until a member has started, its name is `TARGET:PORT`, where etcd shows a number. `snapshot restore` and the client commands do not
//! read SRV records.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::LookupIpStrategy;
use hickory_resolver::net::NetError;
use hickory_resolver::proto::rr::RData;

use crate::config::url::host_of;
use crate::config::{Config, Discovery, InitialMember};

/// The configuration as if `--initial-cluster` listed the members that DNS has. Blocks.
pub(crate) fn discover(config: &Config, discovery: &Discovery) -> Result<Config> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let discovered = runtime.block_on(async {
        let mut resolver = TokioResolver::builder_tokio().context("cannot use /etc/resolv.conf")?;
        resolver.options_mut().ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        discover_with(&resolver.build()?, config, discovery).await
    });
    discovered
        .with_context(|| format!("cannot find the members in DNS (--discovery-srv={})", discovery.domain))
}

async fn discover_with(resolver: &TokioResolver, config: &Config, discovery: &Discovery) -> Result<Config> {
    let urls = peer_urls(resolver, discovery).await?;
    if config.peer_tls.is_none()
        && let Some(url) = urls.iter().find(|url| url.starts_with("https:"))
    {
        bail!(
            "{url} needs TLS, but neither --listen-peer-urls nor --initial-advertise-peer-urls has https://"
        );
    }
    let own = own_url(resolver, &urls, &config.advertise_peer_urls).await?;
    if config.joins && urls.len() == 1 {
        bail!(
            "there is only the record of this member, but --initial-cluster-state=existing needs the records of the cluster that it joins"
        );
    }
    // All members must start from the same state, but each knows only its own name. So it publishes this name later, like its client URLs.
    let member =
        |url: &String| InitialMember { name: authority(url).to_owned(), peer_urls: vec![url.clone()] };
    let mut initial_cluster: Vec<_> = urls.iter().map(member).collect();
    initial_cluster.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some([twice, _]) = initial_cluster.windows(2).find(|pair| pair[0].name == pair[1].name) {
        bail!("{} has records for both http and https; remove one of them", twice.name);
    }
    tracing::info!(own, all = Vec::from_iter(urls).join(","), "found the members in DNS");
    // Member IDs depend on peer URLs, so this member uses the URL that the others see.
    Ok(Config { advertise_peer_urls: vec![own], initial_cluster, ..config.clone() })
}

/// The URLs in the records of both services. As on etcd, it is enough if one of them has records.
async fn peer_urls(resolver: &TokioResolver, discovery: &Discovery) -> Result<BTreeSet<String>> {
    let suffix = if discovery.name.is_empty() { String::new() } else { format!("-{}", discovery.name) };
    let mut urls = BTreeSet::new();
    let mut missing = Vec::new();
    for (service, scheme) in [("etcd-server-ssl", "https"), ("etcd-server", "http")] {
        let name = format!("_{service}{suffix}._tcp.{}", discovery.domain);
        match targets(resolver, &name).await {
            Ok(targets) if targets.is_empty() => missing.push(format!("{name} has no SRV records")),
            Ok(targets) => urls.extend(targets.iter().map(|target| format!("{scheme}://{target}"))),
            Err(error) => {
                tracing::warn!(%error, "cannot look up {name}");
                missing.push(format!("the lookup of {name} failed ({error})"));
            }
        }
    }
    if urls.is_empty() {
        bail!(missing.join(", and "));
    }
    Ok(urls)
}

/// `HOST:PORT` of each record. Unlike etcd, this keeps hosts that have no address yet: without them, members would form different clusters.
async fn targets(resolver: &TokioResolver, name: &str) -> Result<Vec<String>, NetError> {
    let found = match resolver.srv_lookup(name).await {
        Err(error) if error.is_no_records_found() => return Ok(Vec::new()),
        found => found?,
    };
    let targets = found.answers().iter().filter_map(|record| match &record.data {
        // The target "." means that there is no such service.
        RData::SRV(srv) if !srv.target.is_root() => {
            // DNS servers may give each member another case.
            let host = srv.target.to_lowercase().to_ascii();
            Some(format!("{}:{}", host.trim_end_matches('.'), srv.port))
        }
        _ => None,
    });
    Ok(targets.collect())
}

/// The URL that this member advertises, or one that leads to the same address and port.
async fn own_url(resolver: &TokioResolver, urls: &BTreeSet<String>, advertised: &[String]) -> Result<String> {
    let mut own = Vec::new();
    for url in advertised {
        own.extend(addresses(resolver, url).await.into_iter().map(|address| (scheme(url), address)));
    }
    let mut found = Vec::new();
    let mut tried = Vec::new();
    for url in urls {
        let addresses = addresses(resolver, url).await;
        if advertised.iter().any(|own| own.eq_ignore_ascii_case(url))
            || addresses.iter().any(|&address| own.contains(&(scheme(url), address)))
        {
            found.push(url.as_str());
        }
        let address =
            addresses.first().map_or_else(|| "no address".to_owned(), |first| first.ip().to_string());
        tried.push(format!("{url} ({address})"));
    }
    match found[..] {
        [own] => Ok(own.to_owned()),
        [] => bail!(
            "cannot find local etcd member in SRV records: none has the scheme, address and port of \
             --initial-advertise-peer-urls ({}). The records are {}",
            advertised.join(","),
            tried.join(", ")
        ),
        _ => bail!(
            "several records resolve to this member ({}), and the others would count each of them as a member; keep only one",
            found.join(", ")
        ),
    }
}

/// Empty if the lookup fails.
async fn addresses(resolver: &TokioResolver, url: &str) -> Vec<SocketAddr> {
    let port = url.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let Some((host, port)) = host_of(url).zip(port) else { return Vec::new() };
    match (host.parse(), resolver.lookup_ip(host)) {
        (Ok(ip), _) => vec![SocketAddr::new(ip, port)],
        (Err(_), lookup) => {
            lookup.await.iter().flat_map(|ips| ips.iter()).map(|ip| SocketAddr::new(ip, port)).collect()
        }
    }
}

fn scheme(url: &str) -> &str {
    url.split_once("://").unwrap_or_default().0
}

fn authority(url: &str) -> &str {
    url.split_once("://").unwrap_or_default().1
}

#[cfg(test)]
mod tests;
