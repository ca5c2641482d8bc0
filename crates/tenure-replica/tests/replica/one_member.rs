//! Tests a single member without sockets, disks or clocks.

mod caches;
mod lease_changes;
mod lease_clock;
mod lease_states;
mod lease_table;
mod leases;
mod long_entries;
mod member;
mod reads;
mod renewals;
mod space;
mod values;
mod writes;
