//! A denial names the missing permission, and keeps etcd's message.

use tenure_client::etcdserverpb::{RangeRequest, kv_client::KvClient};
use tokio::task::JoinSet;

use super::{refused, start_with_users, words};
use crate::harness::{Endpoints, block_on};

#[test]
fn the_hint_names_the_permission_but_no_other_keys() {
    let server = start_with_users(&[], &[]);
    server.user("root").done(&words("lease grant 1h --id 7 --on payroll"));
    for (line, missing) in [
        ("get 订单/ -p", "read permission for 订单/ --prefix;"),
        ("watch a/ -p", "read permission for a/ --prefix;"),
        ("lock run l/z -- true", "readwrite permission for l/z/ --prefix;"),
        ("lock history l/z", "read permission for l/z/ --prefix;"),
        ("put k v", "write permission for k;"),
        ("config get shop", "read permission for /config/shop;"),
        ("user list", "the role root;"),
        ("compact 1", "the role root;"),
        ("lease keepalive 7 --once", "write permission for all keys of the lease"),
        ("lease revoke 7", "write permission for all keys of lease 0000000000000007"),
    ] {
        let said = refused(&server.user("ann"), &words(line)).1;
        assert!(
            said.contains(&format!("etcdserver: permission denied\nhint: you need {missing}")),
            "{line}: {said}"
        );
        assert!(!said.contains("payroll"), "{said}");
    }
}

#[test]
fn each_of_many_simultaneous_calls_gets_its_own_trailer() {
    let server = start_with_users(&[], &[]);
    block_on(async {
        let kv = KvClient::new(server.user("ann").client().open_channel_with_login().await.expect("a login"));
        let read = |mut kv: KvClient<tenure_client::ClientChannel>, number: u32| async move {
            let request = RangeRequest { key: number.to_string().into(), ..RangeRequest::default() };
            let status = kv.range(request).await.expect_err("a denial");
            assert_eq!(status.message(), "etcdserver: permission denied");
            let missing = status.metadata().get_bin("tenure-missing-permission-bin").expect("a trailer");
            assert_eq!(missing.to_bytes().expect("base64"), format!("read permission for {number}"));
        };
        (0..50).map(|number| read(kv.clone(), number)).collect::<JoinSet<_>>().join_all().await;
    });
}
