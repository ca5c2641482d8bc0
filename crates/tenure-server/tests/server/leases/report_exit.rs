//! Release tokens, with which a witness ends the lease of a process that has exited.

use sha2::{Digest, Sha256};
use tenure_proto::etcdserverpb::StatusRequest;
use tenure_proto::leases::{self as pb};
use tonic::{Code, Status};

use super::api::{SECRET, ended, get, grant, leases, minute};
use crate::served::Served;

const TOKEN: &str = "only-the-witness-knows-this";

fn witnessed(id: i64) -> pb::NewLease {
    pb::NewLease { release_hash: Sha256::digest(TOKEN).to_vec().into(), ..minute(id) }
}

async fn report(served: &Served, id: i64, token: &str, machine: &str) -> Result<bool, Status> {
    let request = pb::ReportExitRequest { id, release_token: token.into(), machine: machine.into() };
    Ok(leases(served).report_exit(request).await?.into_inner().ended)
}

#[tokio::test]
async fn a_token_ends_its_lease_once_also_after_a_restart() {
    let served = Served::start().await;
    grant(&served, vec![pb::NewLease { holder_only: true, secret: SECRET.into(), ..witnessed(1) }]).await;
    let served = served.restart().await;
    assert!(get(&served, 1).await.expect("it lives").has_release_token);
    for is_first in [true, false] {
        assert_eq!(report(&served, 1, TOKEN, "node-7").await.expect("it is valid"), is_first);
    }
    let served = served.restart().await;
    let end = ended(&served).await.remove(0).end.expect("it ended");
    assert_eq!((&*end.exited_on, &*end.reason), ("node-7", "its process exited on node-7"));
}

#[tokio::test]
async fn a_wrong_token_writes_nothing_to_the_log() {
    let served = Served::start().await;
    grant(&served, vec![witnessed(1), minute(2)]).await;
    let index = async || {
        served.maintenance().status(StatusRequest {}).await.expect("it serves").into_inner().raft_index
    };
    let before = index().await;
    for (id, token) in [(1, SECRET), (2, TOKEN), (3, TOKEN)].repeat(100) {
        assert!(!report(&served, id, token, "node-7").await.expect("it is valid"));
    }
    // The lease clock writes a few entries by itself.
    assert!(index().await < before + 100);
    assert!(ended(&served).await.is_empty());
}

#[tokio::test]
async fn malformed_tokens_and_hashes_are_refused() {
    let served = Served::start().await;
    let long = "x".repeat(257);
    for (token, machine) in [("", "a"), ("short", "a"), (&long, "a"), (TOKEN, ""), (TOKEN, &long)] {
        assert_eq!(
            report(&served, 1, token, machine).await.expect_err("it is invalid").code(),
            Code::InvalidArgument
        );
    }
    let request = pb::GrantRequest { leases: vec![pb::NewLease { release_hash: TOKEN.into(), ..minute(1) }] };
    let response = leases(&served).grant(request).await.expect("it serves").into_inner();
    assert!(format!("{response:?}").contains("release_hash has 27 bytes; a SHA-256 has 32"), "{response:?}");
}
