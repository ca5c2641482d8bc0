//! Checks that a watch or a lease stays with its cluster. An address may later belong to a server of another cluster, where revisions and lease
//! IDs mean something else. If the client went on there, it could miss events, or believe that it holds a lease that belongs to another client.

use tenure_proto::etcdserverpb::ResponseHeader;

use crate::error::ClientError;

/// Compares the cluster ID of each response with the ID that a watch or a lease started with.
#[derive(Debug, Default, Clone)]
pub(crate) struct ClusterCheck {
    /// 0 until a response has an ID. Responses without one, as from some proxies, are always accepted.
    cluster_id: u64,
    /// How often in a row another cluster answered.
    mismatch_count: usize,
}

impl ClusterCheck {
    pub(crate) fn of(header: &ResponseHeader) -> ClusterCheck {
        ClusterCheck { cluster_id: header.cluster_id, mismatch_count: 0 }
    }

    /// Fails if the response is from another cluster. The caller must then ignore the response.
    pub(crate) fn check(
        &mut self,
        header: Option<&ResponseHeader>,
        endpoint: &str,
    ) -> Result<(), ClientError> {
        let found = header.map_or(0, |header| header.cluster_id);
        if self.cluster_id == 0 {
            self.cluster_id = found;
        }
        if found != 0 && found != self.cluster_id {
            self.mismatch_count += 1;
            return Err(ClientError::OtherCluster {
                endpoint: endpoint.to_owned(),
                known: self.cluster_id,
                found,
            });
        }
        self.mismatch_count = 0;
        Ok(())
    }

    /// Whether all reachable endpoints belong to another cluster: there were as many mismatches in a row as there are endpoints. A single
    /// wrong endpoint in the list must not end a watch or a lease.
    pub(crate) fn is_cluster_replaced(&self, endpoints: usize) -> bool {
        self.mismatch_count >= endpoints
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_answer_that_names_a_cluster_binds_and_one_that_names_none_says_nothing() {
        let header = |cluster_id| ResponseHeader { cluster_id, ..Default::default() };
        let mut cluster = ClusterCheck::default();
        for fine in [None, Some(header(0)), Some(header(7)), None, Some(header(0)), Some(header(7))] {
            cluster.check(fine.as_ref(), "http://a:1").expect("the same cluster, for all that is known");
        }
        let error = cluster.check(Some(&header(8)), "http://a:1").expect_err("another one");
        assert_eq!(
            error.to_string(),
            "http://a:1 belongs to another cluster now: 0000000000000008, not 0000000000000007"
        );
        assert!(cluster.is_cluster_replaced(1) && !cluster.is_cluster_replaced(2));
        cluster.check(Some(&header(7)), "http://b:1").expect("the same");
        assert!(!cluster.is_cluster_replaced(1));
        assert!(ClusterCheck::of(&header(7)).check(Some(&header(8)), "http://a:1").is_err());
    }
}
