//! Derives warnings and the exit code for commands that ask several endpoints, such as `endpoint health` and `defrag`.

use anyhow::Result;
use tenure_reports::members::mixed;

use crate::{
    exit::{self, Failure},
    print, view,
};

/// Exit code 0 if all endpoints are fine and belong to one cluster, 69 if none answered. A refusal counts as an answer.
pub fn verdict(is_mixed: bool, fine: usize, answered: usize, all: usize) -> Result<()> {
    if answered == 0 {
        return Err(Failure::NoCluster("no endpoint answered".into()).into());
    }
    if is_mixed || fine < all { Err(Failure::Silent(exit::ERROR).into()) } else { Ok(()) }
}

/// Whether the endpoints belong to different clusters. If so, it prints a warning.
pub fn warn_of_mixed<'a>(heads: impl Iterator<Item = (&'a str, &'a view::Header)>) -> bool {
    let mixed = mixed(heads.map(|(endpoint, header)| (endpoint, header.cluster_id)));
    if let Some(text) = &mixed {
        print::warn(text);
    }
    mixed.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_tells_how_many_endpoints_answered() {
        let code = |fine, answered, all| {
            verdict(false, fine, answered, all).map_or_else(|error| exit::code(&error), |()| 0)
        };
        assert_eq!(code(3, 3, 3), 0);
        assert_eq!(code(2, 3, 3), exit::ERROR);
        assert_eq!(code(0, 3, 3), exit::ERROR);
        assert_eq!(code(0, 1, 3), exit::ERROR);
        assert_eq!(code(0, 0, 3), exit::NO_CLUSTER);
        let mixed = verdict(true, 3, 3, 3).expect_err("of two clusters");
        assert_eq!(exit::code(&mixed), exit::ERROR);
    }
}
