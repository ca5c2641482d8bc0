//! Parses and formats text for the other crates: durations, lists, JSON, YAML and PEM. All crates use these functions, so that flags,
//! settings, scripts and certificates accept the same spellings. Errors are sentences for the user. [`show`] and [`escape`] format
//! output.

mod decode;
mod duration;
mod error;
pub mod escape;
#[cfg(feature = "yaml")]
pub mod json;
#[cfg(feature = "yaml")]
pub mod node;
pub mod pem;
pub mod show;
mod typed;
#[cfg(feature = "yaml")]
pub mod yaml;

pub use decode::{decode, decode_verbatim, unix_lines};
pub use duration::{duration, duration_argument, format_duration, positive_duration_argument};
pub use error::TextError;
pub use typed::{is_blank, list, paths, switch, value};
