//! The Upgrades service, for `tenure upgrade`. With `--hold-formats`, upgraded members keep writing the previous version's formats, so
//! that they can be downgraded. This service reports the formats, and switches to the new ones.

use std::time::Duration;

use tenure_proto::leases::{self as pb, upgrades_server};
use tenure_replica::effect::Failure;
use tonic::{Request, Response, Status};

use crate::calls::caller::Caller;
use crate::edge::{Context, errors};

/// An election, a membership change or a slow commit delays the switch. The call looks this often whether it is done.
const FINISH_ATTEMPTS: u32 = 100;
const FINISH_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Upgrades {
    ctx: Context,
}

impl Upgrades {
    pub(crate) fn new(ctx: Context) -> Upgrades {
        Upgrades { ctx }
    }

    fn refusal(&self, failure: Failure) -> Status {
        let Failure::OldMembers { member } = failure else { return errors::failure(failure) };
        let name = super::name_of(&self.ctx, member);
        errors::needs_upgrade(format!(
            "tenure: cannot finish the upgrade, because member {member} ({name}) runs an older version or is \
             unreachable; upgrade, start or remove it first"
        ))
    }
}

#[tonic::async_trait]
impl upgrades_server::Upgrades for Upgrades {
    async fn status(
        &self,
        _: Request<pb::UpgradeStatusRequest>,
    ) -> Result<Response<pb::UpgradeStatusResponse>, Status> {
        let (header, status) = self.ctx.member_status().await?;
        let own = status.entry_formats.iter().find(|(member, _)| *member == status.member);
        Ok(Response::new(pb::UpgradeStatusResponse {
            header: Some(self.ctx.header(header)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            format: status.entry_format,
            newest_format: own.map_or(tenure_replica::formats::NEWEST, |(_, format)| *format),
            formats_held: status.are_formats_held,
            disk_waiting_ms: status.disk_waiting.0 / 1_000_000,
            disk_hung: status.is_disk_hung,
            history_id: status.history_id.map(|id| id.to_string()).unwrap_or_default(),
            uptime_ms: self.ctx.started_at.elapsed().as_millis() as u64,
        }))
    }

    async fn finish(
        &self,
        request: Request<pb::FinishUpgradeRequest>,
    ) -> Result<Response<pb::FinishUpgradeResponse>, Status> {
        Caller::of(request.extensions()).note_admin_change("upgrade finish".to_owned());
        self.ctx.check_root().await?;
        let previous_format = self.ctx.member_status().await?.1.entry_format;
        let mut logged = None;
        for _ in 0..FINISH_ATTEMPTS {
            if logged.is_none() {
                match self.ctx.handle.finish_upgrade().await {
                    Ok((_, format)) => logged = Some(format),
                    Err(Failure::LeaderChanged) => {}
                    Err(failure) => return Err(self.refusal(failure)),
                }
            }
            let (header, status) = self.ctx.member_status().await?;
            if let Some(format) = logged.filter(|format| *format <= status.entry_format) {
                if format > previous_format {
                    tracing::info!(format, "finished the upgrade; the previous version cannot run any more");
                }
                let header = Some(self.ctx.header(header));
                return Ok(Response::new(pb::FinishUpgradeResponse { header, previous_format, format }));
            }
            tokio::time::sleep(FINISH_PAUSE).await;
        }
        Err(errors::failure(Failure::TimedOut))
    }
}
