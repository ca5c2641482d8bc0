//! What users learn about the leases of others, and what happens to refused renewals, in both APIs.

use tenure_proto::leases::caches_client::CachesClient;
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::leases::{self as v1, Lease, ListRequest, NewLease};

use super::*;

impl User {
    fn leases(&self) -> LeasesClient<As> {
        LeasesClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    async fn grant(&self, lease: NewLease, keys: &[&'static str]) {
        let keys = keys.iter().map(|key| v1::KeyValue { key: (*key).into(), value: "v".into() }).collect();
        let leases = vec![NewLease { ttl_ms: 600_000, holder: "me".into(), keys, ..lease }];
        self.leases().grant_reserved(v1::GrantRequest { leases }).await.expect("a grant");
    }

    async fn list(&self, request: ListRequest) -> Vec<Lease> {
        self.leases().list(request).await.expect("a list").into_inner().leases
    }

    async fn revoke(&self, id: i64) {
        self.leases()
            .revoke(v1::RevokeRequest { ids: vec![id], reason: "why".into(), ..Default::default() })
            .await
            .expect("it ends");
    }
}

fn lease(id: i64) -> NewLease {
    NewLease { id, ..NewLease::default() }
}

async fn root_and_ann() -> (Served, User, User) {
    let served = with_users().await;
    let (root, ann) = (User::log_in(&served, "root").await, User::log_in(&served, "ann").await);
    (served, root, ann)
}

#[tokio::test]
async fn a_refused_renewal_does_not_end_its_stream() {
    let (_served, root, ann) = root_and_ann().await;
    ann.grant(lease(1), &["a"]).await;
    root.grant(lease(2), &["secret"]).await;
    root.grant(NewLease { reserved: true, ..lease(3) }, &[]).await;

    let (requests, queue) = mpsc::unbounded_channel();
    let mut stream = ann
        .lease()
        .lease_keep_alive(UnboundedReceiverStream::new(queue))
        .await
        .expect("a stream")
        .into_inner();
    for (id, ttl) in [(1, 600), (2, 0), (3, 0), (1, 600)] {
        requests.send(pb::LeaseKeepAliveRequest { id }).expect("it is open");
        assert_eq!(within(stream.next()).await.expect("it is open").expect("no error").ttl, ttl);
    }

    let (requests, queue) = mpsc::unbounded_channel();
    let mut stream =
        ann.leases().keep_alive(UnboundedReceiverStream::new(queue)).await.expect("a stream").into_inner();
    for ttl_ms in [0, 900_000] {
        for (ids, exceptions, refused) in
            [(vec![2], vec![2], vec![2]), (vec![3, 1, 9, 2], vec![3, 9, 2], vec![2, 3])]
        {
            requests.send(v1::KeepAliveRequest { ids, ttl_ms, ..Default::default() }).expect("it is open");
            let response = within(stream.next()).await.expect("it is open").expect("no error");
            assert_eq!(response.exceptions.iter().map(|lease| lease.id).collect::<Vec<_>>(), exceptions);
            assert_eq!(response.refused, refused);
        }
    }
    let leases = root.list(ListRequest::default()).await;
    assert_eq!(leases.iter().map(|lease| lease.ttl_ms).collect::<Vec<_>>(), [900_000, 600_000, 600_000]);
}

#[tokio::test]
async fn a_refused_renewal_is_reported_in_the_response() {
    let (served, root, ann) = root_and_ann().await;
    root.grant(lease(2), &["secret"]).await;
    let endpoint = Channel::from_shared(format!("http://{}", served.address())).expect("a URL");
    let channel = endpoint.user_agent("tenure-client/0.1.0").expect("a name").connect_lazy();
    let renewal = v1::KeepAliveRequest { ids: vec![2], ..Default::default() };
    let mut request = Request::new(tokio_stream::once(renewal));
    request.metadata_mut().insert("tenure-capabilities", "refused-renewals".parse().expect("text"));
    let user = User { channel, token: ann.token.clone() };
    let mut stream = user.leases().keep_alive(request).await.expect("a stream").into_inner();
    let response = within(stream.next()).await.expect("a response").expect("no error");
    assert_eq!(response.refused, [2]);
}

#[tokio::test]
async fn users_do_not_learn_which_keys_others_attached_to_their_leases() {
    let (_served, root, ann) = root_and_ann().await;
    ann.grant(lease(1), &["a"]).await;
    root.kv().put(pb::PutRequest { lease: 1, ..put_of("secret/1", "v") }).await.expect("a claim");
    assert_eq!(ann.time_to_live(1, true).await.expect("her lease").keys, ["a"]);
    let mut watch = ann.leases().watch(v1::WatchRequest::default()).await.expect("a watch").into_inner();
    within(watch.message()).await.expect("its position");
    for ended in [false, true] {
        let all = ListRequest { ended, keys: true, ..ListRequest::default() };
        let lease = ann.list(all.clone()).await.remove(0);
        assert_eq!((lease.keys, lease.claims, lease.hidden), (vec!["a".into()], vec![], false));
        for guess in [
            ListRequest { key_prefix: "s".into(), ..all.clone() },
            ListRequest { resource: "secret".into(), ..all },
        ] {
            assert_eq!((root.list(guess.clone()).await.len(), ann.list(guess).await.len()), (1, 0));
        }
        root.revoke(1).await;
    }
    let lease = within(watch.next()).await.expect("it is open").expect("no error").leases.remove(0);
    assert_eq!((lease.keys, lease.claims), (vec!["a".into()], vec![]));
    assert_eq!(lease.end.expect("it ended").revoked_by, "root");
}

#[tokio::test]
async fn a_hidden_lease_is_found_by_its_id_and_by_readable_keys() {
    let (_served, root, ann) = root_and_ann().await;
    let mut watch = ann.leases().watch(v1::WatchRequest::default()).await.expect("a watch").into_inner();
    within(watch.message()).await.expect("its position");
    root.grant(lease(1), &[]).await;
    root.grant(NewLease { parent: 1, resource: "secret".into(), ..lease(2) }, &["a"]).await;
    for (ended, state) in [(false, v1::State::Active), (true, v1::State::Revoked)] {
        let all = ListRequest { ended, keys: true, ..ListRequest::default() };
        let mut found = within(watch.next()).await.expect("it is open").expect("no error").leases;
        for request in [
            all.clone(),
            ListRequest { key_prefix: "a".into(), ..all.clone() },
            ListRequest { ids: vec![1], ..all.clone() },
            // These would confirm a guess.
            ListRequest { holder: "me".into(), ..all.clone() },
            ListRequest { holder_prefix: "m".into(), ..all.clone() },
            ListRequest { holder_prefix: "m".into(), ids: vec![1, 2], ..all.clone() },
            ListRequest { resource: "secret".into(), ..all.clone() },
            ListRequest { parent: 1, ..all },
        ] {
            found.extend(ann.list(request).await);
        }
        assert_eq!(found.iter().map(|lease| lease.id).collect::<Vec<_>>(), [2, 2, 2, 1]);
        for lease in found {
            assert_eq!((lease.hidden, lease.state(), lease.parent), (true, state, 0));
            let text = format!("{lease:?}").replace(r#" secret: "","#, "");
            assert!(!["secret", "\"me\"", "why", "root"].iter().any(|word| text.contains(word)), "{text}");
        }
        root.revoke(1).await;
    }
}

#[tokio::test]
async fn counts_and_queues_reveal_no_hidden_leases() {
    let (served, root, _) = root_and_ann().await;
    let bob = User::log_in(&served, "bob").await;
    root.grant(NewLease { resource: "c".into(), ..lease(1) }, &["a"]).await;
    root.grant(NewLease { resource: "a".into(), ..lease(2) }, &[]).await;
    let counts = Some(v1::LiveCounts { active: 2, pending: 0, late: 0, waiting: 0 });
    for (user, counts, queues) in
        [(root, counts, vec![("a", "me"), ("c", "me")]), (bob, None, vec![("c", "")])]
    {
        let request = ListRequest { counts: true, ..ListRequest::default() };
        let page = user.leases().list(request).await.expect("a list").into_inner();
        assert_eq!((page.live_counts, page.totals.map(|totals| totals.granted)), (counts, Some(2)));
        let page =
            user.leases().list_queues(v1::ListQueuesRequest::default()).await.expect("a list").into_inner();
        let found =
            page.queues.iter().map(|queue| (str::from_utf8(&queue.resource).expect("text"), &*queue.holder));
        assert_eq!(found.collect::<Vec<_>>(), queues);
    }
}

#[tokio::test]
async fn a_watch_of_leases_ends_when_its_client_must_log_in() {
    let (served, root, _) = root_and_ann().await;
    root.auth().auth_disable(pb::AuthDisableRequest {}).await.expect("root may");
    let mut watch = LeasesClient::new(served.channel())
        .watch(v1::WatchRequest::default())
        .await
        .expect("a watch")
        .into_inner();
    within(watch.message()).await.expect("its position");
    root.auth().auth_enable(pb::AuthEnableRequest {}).await.expect("there is a root user");
    check(within(watch.message()).await, Code::InvalidArgument, EMPTY);
}

#[tokio::test]
async fn allowing_caches_needs_write_permission_and_a_cache_needs_read_permission() {
    let (served, root, ann) = root_and_ann().await;
    let bob = User::log_in(&served, "bob").await;
    let caches = |user: &User| CachesClient::with_interceptor(user.channel.clone(), user.token.clone());
    let of = |prefix: &'static str| v1::AllowRequest { prefix: prefix.into() };
    check(CachesClient::new(served.channel()).allow(of("a")).await, Code::InvalidArgument, EMPTY);
    // `ann` may write only the key `a`, and `bob` may only read.
    for (user, prefix) in [(&ann, "a"), (&bob, "b")] {
        check(caches(user).allow(of(prefix)).await, Code::PermissionDenied, DENIED);
        caches(&root).allow(of(prefix)).await.expect("root may");
        check(caches(user).disallow(of(prefix)).await, Code::PermissionDenied, DENIED);
    }
    let cache = NewLease { cache_prefix: "b".into(), ttl_ms: 4_000, ..lease(1) };
    let request = v1::GrantRequest { leases: vec![cache] };
    check(ann.leases().grant_holder_only(request.clone()).await, Code::PermissionDenied, DENIED);
    let result =
        bob.leases().grant_holder_only(request).await.expect("he may").into_inner().results.remove(0);
    assert!(matches!(result.result, Some(v1::result::Result::Lease(_))), "{result:?}");
    for (user, seen) in [(&root, vec!["a", "b"]), (&ann, vec![]), (&bob, vec!["b"])] {
        let listed =
            caches(user).list_prefixes(v1::ListPrefixesRequest {}).await.expect("a list").into_inner();
        assert_eq!(listed.prefixes.into_iter().map(|listed| listed.prefix).collect::<Vec<_>>(), seen);
    }
}

#[tokio::test]
async fn a_break_needs_write_permission_and_is_hidden_with_its_claim() {
    let (served, root, ann) = root_and_ann().await;
    let bob = User::log_in(&served, "bob").await;
    root.grant(NewLease { resource: "c".into(), ..lease(1) }, &["a"]).await;
    let token = root.list(ListRequest::default()).await[0].claims[0].token;
    let request =
        v1::BreakRequest { resource: "c".into(), lease: 1, token, reason: "why".into(), reason_lease: 0 };
    check(bob.leases().r#break(request.clone()).await, Code::PermissionDenied, DENIED);
    assert!(root.leases().r#break(request).await.expect("root may").into_inner().broken);
    for (user, by) in [(&root, Some("root")), (&bob, Some("")), (&ann, None)] {
        let lease = user.list(ListRequest { ids: vec![1], ..ListRequest::default() }).await.remove(0);
        assert_eq!(lease.broken.map(|broken| broken.by).as_deref(), by);
    }
}

#[tokio::test]
async fn the_first_key_needs_read_permission_and_stands_in_for_a_hidden_holder() {
    let (_served, root, ann) = root_and_ann().await;
    for (id, key, expected) in [(1, "0", ""), (2, "a", "a")] {
        root.grant(lease(id), &[key, "secret"]).await;
        for ended in [false, true] {
            let request = ListRequest { ids: vec![id], ended, ..ListRequest::default() };
            assert_eq!(ann.list(request.clone()).await[0].first_key, expected);
            assert_eq!(root.list(request).await[0].first_key, "");
            root.revoke(id).await;
        }
    }
}
