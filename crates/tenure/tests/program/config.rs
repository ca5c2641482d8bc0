//! `tenure config` and `tenure cron`, and their libraries, against real servers.

mod changes;
mod cron;
mod edit;
mod files;
mod order;
mod readers;
mod sets;
mod watch;
