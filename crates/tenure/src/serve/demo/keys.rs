//! Writes the plain keys of the demo, and simulates customers, who cause occasional writes and short leases.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use serde_json::json;
use tenure_client::{Client, Compare, Put, Session, Txn, leases::NewLease};

use super::{
    pause,
    program::{Crash, ProgramRun},
};

pub const PREFIX: &str = "shop/";

/// The name in keys, the title, and the price in cents.
const PRODUCTS: [(&str, &str, u32); 4] = [
    ("espresso-cup", "Espresso cup", 890),
    ("grinder", "Hand grinder", 5400),
    ("kettle", "Gooseneck kettle", 3950),
    ("oolong", "Oolong tea (乌龙茶)", 1250),
];

/// A GIF with one transparent pixel.
const PIXEL: &[u8] =
    b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff!\xf9\x04\x01\0\0\0,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

pub async fn run(ProgramRun { client, .. }: ProgramRun) -> Result<Crash> {
    create_catalog(&client).await?;
    let warehouse = client.session("warehouse@node-1").ttl(Duration::from_secs(30)).open().await?;
    for (product, ..) in PRODUCTS {
        count_stock(&client, &warehouse, product).await?;
    }
    loop {
        // Customers come in waves.
        let gap_s = if rand::random_ratio(1, 3) { 0.4..1.2 } else { 2.0..6.0 };
        for _ in 0..rand::random_range(4..12) {
            let (product, ..) = PRODUCTS[rand::random_range(..PRODUCTS.len())];
            visit(&client, &warehouse, product).await?;
            pause(gap_s.clone()).await;
        }
    }
}

async fn create_catalog(client: &Client) -> Result<()> {
    let mut keys: Vec<(String, Bytes)> = vec![
        ("banner".to_owned(), "Free shipping on orders from 50 EUR".into()),
        ("opening-hours".to_owned(), "Mon-Fri 09:00-18:00\nSat 10:00-14:00\n".into()),
        ("assets/pixel.gif".to_owned(), PIXEL.into()),
    ];
    for (product, title, price_cents) in PRODUCTS {
        let value = json!({ "title": title, "price_cents": price_cents, "currency": "EUR" });
        keys.push((format!("products/{product}"), value.to_string().into()));
    }
    let creates = keys.into_iter().map(|(name, value)| create(&name, |key| Put::new(key, value)));
    client.txn(creates.fold(Txn::new(), Txn::then)).await?;
    Ok(())
}

/// A customer fills a cart, and buys or lets the cart expire.
async fn visit(client: &Client, warehouse: &Session, product: &str) -> Result<()> {
    let number = rand::random_range(10_000..100_000);
    let ttl_ms = rand::random_range(4..20) * 1000;
    let cart = NewLease { ttl_ms, holder: format!("cart-{number}"), ..NewLease::default() };
    let cart = client.grant_lease(cart).await?.id;
    let items = json!({ product: rand::random_range(1..4) }).to_string();
    client.txn(create(&format!("carts/{number}"), |key| Put::new(key, items).lease(cart))).await?;
    if rand::random_ratio(2, 5) {
        pause(0.3..1.0).await;
        count_stock(client, warehouse, product).await?;
        client.revoke_all(&[cart], "the order was placed").await?;
    }
    Ok(())
}

/// Writes the key only if it is missing, or attached to the warehouse's lease.
async fn count_stock(client: &Client, warehouse: &Session, product: &str) -> Result<()> {
    let name = format!("stock/{product}");
    let count = rand::random_range(20..80).to_string();
    let put = |key| Put::new(key, count.clone()).lease(warehouse.id());
    let key = format!("{PREFIX}{name}");
    let is_own = Compare::lease(key.clone()).equal(warehouse.id().0);
    client.txn(Txn::new().when(is_own).then(put(key)).otherwise(create(&name, put))).await?;
    Ok(())
}

/// Writes the key with this name only if it is missing.
pub fn create(name: &str, put: impl FnOnce(String) -> Put) -> Txn {
    let key = format!("{PREFIX}{name}");
    Txn::new().when(Compare::create_revision(key.clone()).equal(0)).then(put(key))
}
