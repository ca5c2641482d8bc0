//! Web sessions: the library, the `session` commands and the store for `tower-sessions`, against a real server.

mod commands;
mod library;
mod memory;
mod web;
