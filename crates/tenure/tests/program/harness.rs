//! Starts servers and commands, causes faults, and waits. Every wait has a deadline.
//!
//! | to | use |
//! |---|---|
//! | start one server, or several members | [`Server`], [`Cluster`] |
//! | start them with fsync and frequent checkpoints | [`Server::start_durable`], [`Cluster::start_durable`] |
//! | test how a server starts or exits | [`ServerProcess`] |
//! | run a command, or get a client | [`Endpoints`] |
//! | start an agent, and send it requests | [`Agent`], [`Request`] |
//! | read and signal a running command | [`Process`] |
//! | wait for a condition | [`wait_for`], or [`eventually`] in async code |
//! | slow down or cut a connection | [`Proxy`] |
//! | block the output of a command | [`Pipe`] |
//! | run out of space | [`fill_store`], [`SmallDisk`] |
//! | declare that a test causes much load | [`reserve`] |
//! | skip a test that this machine cannot run | [`require_programs`], [`skip`] |
//! | run tests with mutual TLS and a limited user | [`secured`] |

mod agent;
mod budget;
mod certificates;
mod cluster;
mod endpoints;
mod full_store;
mod http;
mod machine;
mod machine_stalls;
mod pipe;
mod ports;
mod process;
mod program;
mod proxy;
mod random;
mod secured;
mod server;
mod server_process;
mod signals;
mod small_disk;
mod stall;
mod wait;

pub use rustix::process::Signal;
pub use tenure_testenv::{require_programs, say, skip, succeeds, without_ipv6, without_strace};

pub use self::{
    agent::Agent,
    budget::{Weight, reserve},
    certificates::{APP, MEMBER, ROOT},
    cluster::{Cluster, Member, QUICK, Version, put_when_possible},
    endpoints::Endpoints,
    full_store::{SMALL_QUOTA, fill_store, free_store},
    http::{Reply, Request},
    machine::{in_full, without_strace_attach},
    pipe::Pipe,
    ports::{free_address, free_port},
    process::{Process, is_alive, is_stopped, send_signal},
    program::{TENURE, done, output_of, program, run, run_with_input, tenure},
    proxy::Proxy,
    random::Random,
    secured::{SECURED, is_secured},
    server::Server,
    server_process::ServerProcess,
    small_disk::SmallDisk,
    stall::Stall,
    wait::{WAIT_TIMEOUT, block_on, eventually, eventually_within, in_time, runtime, wait_for, wait_within},
};
