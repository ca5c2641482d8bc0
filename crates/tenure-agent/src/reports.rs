//! Answers to the questions of operators, as plain data. Commands and the agent's routes present the same reports.

pub mod services;
pub mod sessions;
