//! Tests of the `tenure` program and of the client libraries, with real processes.
//!
//! They form one test program, because Cargo runs test programs one after another, and these tests mostly wait. So a
//! test must not change the state of this process, such as its environment or its signal handlers.

mod accidents;
mod agent;
mod audit;
mod auth;
mod basics;
mod bench;
mod busy_clients;
mod certificates;
mod cli;
mod cluster;
mod compare;
mod completion;
mod config;
mod control_characters;
mod costs;
mod crash;
mod dev;
mod discovery;
mod early_compaction;
mod etcd_scripts;
mod events;
mod generated;
mod harness;
mod leases;
mod limits;
mod locks;
mod maintenance;
mod memory;
mod pools;
mod problems;
mod quota;
mod reasons;
mod secured;
mod serve;
mod services;
mod sessions;
mod shop;
mod situations;
mod snapshots;
mod supervisor;
mod top;
mod unoptimized;
mod xds_commands;
