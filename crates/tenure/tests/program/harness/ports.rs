//! Ports that stay free until a server starts, and while it is down.

use std::{
    net::{Ipv4Addr, UdpSocket},
    ops::Range,
    sync::Mutex,
};

use tokio::net::TcpSocket;

/// Below the ports that the system chooses for outgoing connections and for port 0.
const PORTS: Range<u16> = 12_000..32_000;
const BLOCK_LEN: u16 = 100;

/// Returns a port that no other test gets, not even in another run at the same time.
pub fn free_port() -> u16 {
    static BLOCK: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut block = BLOCK.lock().expect("there were free ports");
    loop {
        match block.find(|port| is_free(*port)) {
            Some(port) => return port,
            None => *block = reserve_block(),
        }
    }
}

/// Returns an address at which nothing listens.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// A block belongs to the process that has bound its first port for UDP, until that process exits.
fn reserve_block() -> Range<u16> {
    let reserve = |port: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).map(std::mem::forget).is_ok();
    let first = PORTS.step_by(BLOCK_LEN.into()).find(reserve).expect("free ports");
    first..first + BLOCK_LEN
}

/// Does not listen: a process that another test is just starting would keep the listener open for a moment.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket");
    socket.bind((Ipv4Addr::LOCALHOST, port).into()).is_ok()
}
