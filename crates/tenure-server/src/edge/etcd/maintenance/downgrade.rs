//! etcd's `Maintenance.Downgrade`. On etcd, an enabled downgrade lets members of the previous minor version join.
//! Tenure has no such job, so it checks versions as etcd does, but refuses to enable one.

use tenure_proto::etcdserverpb::DowngradeRequest;
use tenure_proto::etcdserverpb::downgrade_request::DowngradeAction;
use tonic::{Code, Status};

use crate::config::identity::ETCD_CLUSTER_VERSION;

/// What a request asks for. etcd reads through the leader between [`parse`](Downgrade::parse) and
/// [`check`](Downgrade::check).
pub(super) struct Downgrade {
    /// Major and minor version.
    target: (i64, i64),
    is_enabling: bool,
}

impl Downgrade {
    /// Returns `None` for a cancellation: on etcd it succeeds even if there is no job, and here there never is one.
    pub(super) fn parse(request: &DowngradeRequest) -> Result<Option<Downgrade>, Status> {
        let is_enabling = match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => false,
            Ok(DowngradeAction::Enable) => true,
            Ok(DowngradeAction::Cancel) => return Ok(None),
            Err(_) => return Err(Status::new(Code::Unknown, "etcdserver: unknown method")),
        };
        // etcd also accepts a version without a patch number.
        let target = major_minor(&request.version).or_else(|| major_minor(&format!("{}.0", request.version)));
        let target = target
            .ok_or_else(|| Status::invalid_argument("etcdserver: wrong downgrade target version format"))?;
        Ok(Some(Downgrade { target, is_enabling }))
    }

    /// Checks the request. Only the previous minor version is a valid target.
    pub(super) fn check(&self) -> Result<(), Status> {
        let (major, minor) = major_minor(ETCD_CLUSTER_VERSION).expect("our own version is valid");
        if self.target != (major, minor - 1) {
            return Err(Status::invalid_argument("etcdserver: invalid downgrade target version"));
        }
        if self.is_enabling {
            return Err(Status::unimplemented(
                "tenure: cannot enable a downgrade: members of older etcd versions cannot join a Tenure cluster",
            ));
        }
        Ok(())
    }
}

/// Major and minor version, if etcd's parser accepts the text: `3.6.0-rc.1+build`.
fn major_minor(version: &str) -> Option<(i64, i64)> {
    let (version, metadata) = version.split_once('+').unwrap_or((version, ""));
    let (version, pre_release) = version.split_once('-').unwrap_or((version, ""));
    let is_identifier = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    if ![metadata, pre_release].iter().all(|text| text.is_empty() || text.split('.').all(is_identifier)) {
        return None;
    }
    let numbers: Vec<i64> = version.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    match numbers[..] {
        [major, minor, _patch] => Some((major, minor)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_parsed_as_etcd_parses_them() {
        for version in ["3.6.0", "3.6.12", "03.6.0", "3.6.0-rc.1", "3.6.0+build-7.x", "3.6.0-a+b"] {
            assert_eq!(major_minor(version), Some((3, 6)), "{version}");
        }
        for version in [
            "",
            ".",
            "3",
            "3.6",
            "v3.6.0",
            "3.6.0.0",
            "3..0",
            "3.6.x",
            " 3.6.0",
            "3.6.0-a..b",
            "3.6.0+ä",
            "-3.6.0",
        ] {
            assert_eq!(major_minor(version), None, "{version}");
        }
    }
}
