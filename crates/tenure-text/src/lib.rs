//! Reads what people type, and files as their programs save them. All crates use these functions, so that flags, settings, scripts and
//! certificates accept the same spellings. Errors are sentences for the user.

mod decode;
mod duration;
#[cfg(feature = "yaml")]
pub mod json;
#[cfg(feature = "yaml")]
pub mod node;
pub mod pem;
mod typed;
#[cfg(feature = "yaml")]
pub mod yaml;

pub use decode::{decode, decode_verbatim, unix_lines};
pub use duration::{duration, format_duration};
pub use typed::{is_blank, list, paths, switch, value};
