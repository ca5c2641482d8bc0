//! The store for `tower-sessions`, in an axum application that is served over HTTP.

use std::{net::SocketAddr, slice, sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Path, State},
    routing::get,
};
use tenure_agent::web_session::{Token, TowerStore, WebSession, WebSessions};
use tenure_client::leases::ListRequest;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Barrier,
    time::sleep,
};
use tower_sessions::{Expiry, Session, SessionManagerLayer};

use super::shop;
use crate::harness::{Endpoints, Server, block_on, eventually};

#[derive(Clone)]
struct Shop {
    both_have_read: Arc<Barrier>,
    sessions: WebSessions,
}

/// Serves the application for a shop.
async fn serve(server: &Server, idle: Duration) -> SocketAddr {
    let store = TowerStore::new(shop(server.client())).lifetime(Duration::from_secs(3600)).user_in("user");
    let expiry = Expiry::OnInactivity(idle.try_into().expect("it is short"));
    let layer = SessionManagerLayer::new(store).with_expiry(expiry).with_always_save(true);
    let shop = Shop { both_have_read: Arc::new(Barrier::new(2)), sessions: shop(server.client()) };
    let app = Router::new()
        .route("/items", get(items))
        .route("/add/{item}", get(add))
        .route("/add-together/{item}", get(add_together))
        .route("/add-late/{item}", get(add_late))
        .route("/sign-in/{user}", get(sign_in))
        .route("/sign-out", get(async |session: Session| session.flush().await.expect("ended")))
        .route("/clear", get(async |session: Session| session.clear().await))
        .layer(layer)
        .with_state(shop);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("it is bound");
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

async fn items(session: Session) -> String {
    let mut items = Vec::new();
    for item in ["tea", "cups", "milk"] {
        if session.get::<bool>(item).await.expect("read").is_some() {
            items.push(item);
        }
    }
    items.join(" ")
}

async fn add(session: Session, Path(item): Path<String>) {
    session.insert(&item, true).await.expect("inserted");
}

/// Two requests read the session before either changes it.
async fn add_together(State(shop): State<Shop>, session: Session, Path(item): Path<String>) {
    session.get::<bool>(&item).await.expect("read");
    shop.both_have_read.wait().await;
    session.insert(&item, true).await.expect("inserted");
}

/// The session ends after the request has read it, and before it changes it.
async fn add_late(State(shop): State<Shop>, session: Session, Path(item): Path<String>) {
    session.get::<bool>(&item).await.expect("read");
    let token: Token = session.id().expect("it exists").to_string().parse().expect("the ID is a token");
    assert!(shop.sessions.end(token.id()).await.expect("an answer"));
    session.insert(&item, true).await.expect("inserted");
}

async fn sign_in(session: Session, Path(user): Path<String>) {
    session.cycle_id().await.expect("a new ID");
    session.insert("user", user).await.expect("inserted");
}

/// A browser that keeps the cookie.
#[derive(Clone)]
struct Browser {
    address: SocketAddr,
    cookie: String,
}

impl Browser {
    fn new(address: SocketAddr) -> Browser {
        Browser { address, cookie: String::new() }
    }

    /// Returns the status and the page.
    async fn open(&mut self, path: &str) -> (u16, String) {
        let mut server = TcpStream::connect(self.address).await.expect("it listens");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\nCookie: id={}\r\n\r\n",
            self.cookie
        );
        server.write_all(request.as_bytes()).await.expect("sent");
        let mut response = String::new();
        server.read_to_string(&mut response).await.expect("text");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        for line in head.lines() {
            if let Some(cookie) = line.strip_prefix("set-cookie: id=") {
                cookie.split(';').next().expect("a value").clone_into(&mut self.cookie);
            }
        }
        (head[9..12].parse().expect("a status"), body.to_owned())
    }

    async fn items(&mut self) -> String {
        let (status, page) = self.open("/items").await;
        assert_eq!(status, 200);
        page
    }

    fn token(&self) -> Token {
        self.cookie.parse().expect("the cookie is the token")
    }
}

#[test]
fn a_shop_keeps_its_visitors_apart_and_their_sessions_over_a_restart() {
    let mut server = Server::start();
    block_on(async {
        let address = serve(&server, Duration::from_secs(600)).await;
        let (mut alice, mut bob) = (Browser::new(address), Browser::new(address));
        assert_eq!(alice.open("/add/tea").await.0, 200);
        assert_eq!(bob.open("/add/cups").await.0, 200);
        server.restart();
        assert_eq!(alice.items().await, "tea");
        assert_eq!(bob.items().await, "cups");
        bob.open("/clear").await;
        assert_eq!(bob.items().await, "");

        let session =
            shop(server.client()).get(alice.token().id()).await.expect("an answer").expect("it lives");
        assert_eq!(session.content.idle, Duration::from_secs(600));
        assert_eq!(serde_json::to_string(&session.content.data).expect("JSON"), r#"{"tea":true}"#);
        let mut stranger = Browser { address, cookie: Token::random().to_string() };
        assert_eq!(stranger.items().await, "");
        stranger.cookie = "no token".to_owned();
        assert_eq!(stranger.items().await, "");
    });
}

#[test]
fn concurrent_requests_of_a_visitor_lose_nothing() {
    let server = Server::start();
    block_on(async {
        let mut alice = Browser::new(serve(&server, Duration::from_secs(600)).await);
        alice.open("/add/milk").await;
        let (mut one, mut two) = (alice.clone(), alice.clone());
        let both = tokio::join!(one.open("/add-together/tea"), two.open("/add-together/cups"));
        assert_eq!((both.0.0, both.1.0), (200, 200));
        assert_eq!(alice.items().await, "tea cups milk");
    });
}

#[test]
fn users_sign_in_with_a_new_token_and_all_their_sessions_can_be_ended() {
    let server = Server::start();
    block_on(async {
        let address = serve(&server, Duration::from_secs(600)).await;
        let mut alice = Browser::new(address);
        alice.open("/add/tea").await;
        let planted = alice.clone();
        alice.open("/sign-in/alice").await;
        assert_ne!(alice.cookie, planted.cookie);
        assert_eq!((alice.items().await, planted.clone().items().await), ("tea".to_owned(), String::new()));

        let sessions = shop(server.client());
        assert_eq!(sessions.of_user("alice").await.expect("a list").len(), 1);
        assert_eq!(sessions.end_all("alice").await.expect("ended"), 1);
        assert_eq!(alice.items().await, "");

        alice.open("/sign-in/alice").await;
        let other_tab = alice.clone();
        alice.open("/sign-out").await;
        assert_eq!(other_tab.clone().items().await, "");
        assert!(sessions.of_user("alice").await.expect("a list").is_empty());
    });
}

#[test]
fn a_request_does_not_bring_an_ended_session_back() {
    let server = Server::start();
    block_on(async {
        let mut alice = Browser::new(serve(&server, Duration::from_secs(600)).await);
        alice.open("/add/tea").await;
        let id = alice.token().id();
        let (status, _) = alice.open("/add-late/cups").await;
        assert_eq!(status, 500, "the item is lost, and the visitor must learn that");
        assert_eq!(shop(server.client()).get(id).await.expect("an answer"), None);
        assert_eq!(alice.items().await, "");
    });
}

async fn left_ms(server: &Server, sessions: &[WebSession]) -> Vec<u64> {
    let ids = sessions.iter().map(|session| session.lease.0).collect();
    let listed = server.client().list_leases(ListRequest { ids, ..ListRequest::default() }).await;
    listed.expect("leases").leases.iter().map(|lease| lease.remaining_ms).collect()
}

#[test]
fn requests_extend_a_session_without_writing_it() {
    let server = Server::start();
    block_on(async {
        let mut alice = Browser::new(serve(&server, Duration::from_secs(20)).await);
        alice.open("/add/tea").await;
        let sessions = shop(server.client());
        let created = sessions.get(alice.token().id()).await.expect("an answer").expect("it lives");
        let mut before = left_ms(&server, slice::from_ref(&created)).await;
        eventually("the session is renewed", async || {
            sleep(Duration::from_millis(20)).await;
            assert_eq!(alice.items().await, "tea");
            let left = left_ms(&server, slice::from_ref(&created)).await;
            let is_renewed = left > before;
            before = left;
            is_renewed
        })
        .await;
        assert_eq!(sessions.get(created.id).await.expect("an answer"), Some(created));
    });
}
