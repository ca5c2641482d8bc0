//! Reads what people type, and files as their programs save them. All crates use these functions, so that flags, settings, scripts and
//! certificates accept the same spellings. Errors are sentences for the user.

mod decode;
mod duration;
pub mod pem;
mod typed;

pub use decode::decode;
pub use duration::{duration, format_duration};
pub use typed::{is_blank, list, paths, switch, value};
