//! Runs the example in `examples/shop`.

use std::path::Path;

use crate::harness::{TENURE, done, free_port, program, require_programs};

#[test]
fn the_shop_sells_tea() {
    require_programs!("bash", "curl", "mktemp");
    let tenure = Path::new(TENURE);
    let shop = tenure.with_file_name("examples").join("shop");
    assert!(shop.exists(), "build it first: cargo build -p tenure --example shop");

    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/shop/run.sh");
    let mut command = program(script, &["--check"]);
    command.env("TENURE_BIN", tenure).env("SHOP_BIN", shop);
    for name in ["TENURE_PORT", "SHOP_PORT", "STOCK_PORT", "ORDERS_PORT"] {
        command.env(name, free_port().to_string());
    }
    done(command);
}
