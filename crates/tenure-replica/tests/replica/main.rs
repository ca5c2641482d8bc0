//! Tests of replicas without sockets, disks or clocks.

mod cluster;
mod one_member;
