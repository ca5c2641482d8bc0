//! The methods of [`Handle`] that release leases on behalf of their holder, *break* claims (remove a lease from the queue for a lock by
//! force), and manage strict caches.

use bytes::Bytes;
use tenure_replica::effect::{Answer, Header};
use tenure_replica::input::{Consistency, Input, Read};
use tenure_state::applied::{Reply, TxnReply};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{Break, ENQUEUE_FORMAT, EXIT_FORMAT, Exit, STRICT_FORMAT, Txn, Valid, Write};
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::refusal::Refusal;

use super::{Handle, only};
use crate::driver::to_loop::Answered;

impl Handle {
    /// Whether all members can apply a release. If not, it must be sent as a revocation.
    pub(crate) fn can_release(&self) -> bool {
        self.published_status().entry_format() >= STRICT_FORMAT
    }

    /// Revokes leases on behalf of their holder. Returns those that do not exist.
    pub(crate) async fn release(
        &self,
        ids: Vec<LeaseId>,
        reason: String,
        mut renewal_ids: Vec<LeaseId>,
    ) -> Answered<Vec<LeaseId>> {
        renewal_ids.sort_unstable();
        let response = only!(Reply::RevokeAll { not_found, revision } => (revision, not_found));
        self.write(Write::Release { ids, reason, renewal_ids }, response).await
    }

    /// Like [`Handle::revoke`], on behalf of a holder without a secret.
    pub(crate) async fn release_one(&self, id: LeaseId) -> Answered<()> {
        if !self.can_release() {
            return self.revoke(id).await;
        }
        let (header, not_found) = self.release(vec![id], String::new(), Vec::new()).await?;
        if not_found.is_empty() { Ok((header, ())) } else { Err(Refusal::LeaseNotFound.into()) }
    }

    /// Whether all members know release tokens.
    pub(crate) fn has_release_tokens(&self) -> bool {
        self.published_status().entry_format() >= EXIT_FORMAT
    }

    /// Returns whether the lease has ended. Anybody can call this, so a wrong token writes nothing to the log.
    pub(crate) async fn report_exit(&self, exit: Exit) -> Answered<bool> {
        let response = only!(Answer::ReleaseHash(hash) => hash);
        let (header, hash) =
            self.read(Read::ReleaseHash(exit.id), Consistency::Linearizable, response).await?;
        if hash != Some(exit.release_hash) {
            return Ok((Header { revision: Revision::ZERO, ..header }, false));
        }
        let response = only!(Reply::RevokeAll { not_found, revision } => (revision, not_found.is_empty()));
        self.write(Write::Exit(exit), response).await
    }

    /// Runs a transaction that joins a queue. Also returns whether waiting claims get markers, which needs a finished upgrade.
    pub(crate) async fn enqueue(&self, txn: Valid<Txn>) -> Answered<(TxnReply, bool)> {
        let marks = self.published_status().entry_format() >= ENQUEUE_FORMAT;
        let write = if marks { Write::Enqueue(txn) } else { Write::Txn(txn) };
        let (header, reply) = self.write(write, only!(Reply::Txn(reply) => (reply.revision, reply))).await?;
        Ok((header, (reply, marks)))
    }

    /// Returns whether the claim existed.
    pub(crate) async fn break_claim(&self, claim: Break) -> Answered<bool> {
        self.write(Write::Break(claim), only!(Reply::Break { is_broken, revision } => (revision, is_broken)))
            .await
    }

    pub(crate) async fn allow_caches(&self, prefix: Bytes, is_allowed: bool) -> Answered<()> {
        let response = only!(Reply::AllowCaches { revision } => (revision, ()));
        self.write(Write::AllowCaches { prefix, is_allowed }, response).await
    }

    /// Reports that a cache has reached a revision. Waiting for the loop keeps a client from flooding its queue.
    pub(crate) async fn confirm(&self, renewal_id: LeaseId, revision: Revision) -> Answered<()> {
        let ticket = self.ticket();
        self.ask(ticket, Input::Confirm { ticket, renewal_id, revision }, only!(Answer::Confirmed => ()))
            .await
    }

    /// Returns the prefixes that allow strict caches, each with the number of its caches.
    pub(crate) async fn cache_prefixes(&self) -> Answered<Vec<(CachePrefix, usize)>> {
        let response = only!(Answer::CachePrefixes(prefixes) => prefixes);
        self.read(Read::CachePrefixes, Consistency::Linearizable, response).await
    }
}
