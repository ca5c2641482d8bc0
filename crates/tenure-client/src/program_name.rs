//! Builds the `User-Agent` header. It includes the name of the program, which servers show in their logs and lists of clients.

use std::{env, sync::OnceLock};

/// Servers keep 100 bytes of the whole header.
const NAME_LEN_MAX: usize = 48;

static USER_AGENT: OnceLock<String> = OnceLock::new();

/// Names this program in `tenure top` and in the logs of servers. The default is the name of its file. It has no effect after the first
/// [`Client`](crate::Client) was created.
pub fn set_program_name(name: &str) {
    USER_AGENT.get_or_init(|| user_agent_of(name));
}

pub(crate) fn user_agent() -> &'static str {
    USER_AGENT.get_or_init(|| {
        let path = env::current_exe().unwrap_or_default();
        user_agent_of(&path.file_name().unwrap_or_default().to_string_lossy())
    })
}

fn user_agent_of(name: &str) -> String {
    let allowed = |char: char| if char.is_ascii_graphic() || char == ' ' { char } else { '_' };
    let name: String = name.chars().take(NAME_LEN_MAX).map(allowed).collect();
    format!("tenure-client/{} ({name})", env!("CARGO_PKG_VERSION"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_fits_into_a_header() {
        assert!(user_agent_of("订单\napi").ends_with(" (___api)"));
        assert!(user_agent_of(&"a".repeat(1000)).len() < 100);
    }
}
