//! The faults of a test cluster. Each takes effect at once, and lasts until the test ends it.

use std::rc::Rc;
use std::time::Duration;

use tonic::Status;

use super::TestCluster;
use crate::member::disk::FSYNC_TIME;
use crate::network::links::{Firewall, LinkFaults};
use crate::scheduler::Process;

/// Faults of the network.
impl TestCluster {
    /// Cuts a host off from all others. Its connections stay open, but go silent.
    pub fn partition(&self, host: &str) {
        tracing::info!("partition {host}");
        self.change_links(host, |faults| faults.is_isolated = true);
    }

    /// Cuts a host off from only one other.
    pub fn partition_from(&self, host: &str, other: &str) {
        tracing::info!("partition {host} from {other}");
        self.with_host(other, |_| ());
        self.change_links(host, |faults| _ = faults.cut_from.insert(other.to_owned()));
    }

    /// Closes the connections of a host. It can connect again at once.
    pub fn disconnect(&self, host: &str) {
        tracing::info!("disconnect {host}");
        self.with_host(host, |_| ());
        self.network.change(|links| *links.disconnect_counts.entry(host.to_owned()).or_default() += 1);
    }

    /// Closes the connections of a host, and refuses new ones.
    pub fn refuse(&self, host: &str) {
        tracing::info!("refuse {host}");
        self.change_links(host, |faults| faults.is_refused = true);
        self.disconnect(host);
    }

    /// Delays everything that is sent to a host, but nothing that it sends.
    pub fn delay(&self, host: &str, delay: Duration) {
        tracing::info!("delay {host} by {delay:?}");
        self.change_links(host, |faults| faults.delay = delay);
    }

    /// Limits the rate of each client connection of a host, in both directions.
    pub fn throttle(&self, host: &str, bytes_per_second: u32) {
        tracing::info!("throttle {host} to {bytes_per_second} bytes per second");
        self.change_links(host, |faults| faults.bytes_per_second = Some(bytes_per_second));
    }

    /// A firewall forgets the connections that a client or a proxy has opened, and does not tell it. New ones work.
    pub fn forget_connections(&self, host: &str, firewall: Firewall) {
        tracing::info!(?firewall, "forget the connections of {host}");
        self.with_host(host, |_| ());
        self.network.change(|links| links.forgotten.push((host.to_owned(), firewall)));
    }

    /// Silences the oldest working stream of a host whose gRPC method ends with this text, such as `Watch` or `KeepAlive`. Its connection
    /// and the other streams keep working.
    #[must_use = "it is false if the host has no such stream"]
    pub fn silence_stream(&self, host: &str, method: &str) -> bool {
        tracing::info!("silence a stream {method} of {host}");
        self.with_host(host, |_| self.network.streams.silence(host, method))
    }

    /// Ends all such streams of a host, also silent ones. Their status would tell an ordinary call that it is safe to repeat.
    #[must_use = "it is false if the host has no such stream"]
    pub fn cut_streams(&self, host: &str, method: &str) -> bool {
        tracing::info!("cut the streams {method} of {host}");
        let status = Status::unavailable("etcdserver: no leader");
        self.with_host(host, |_| self.network.streams.cut(host, method, &status))
    }

    /// Ends all faults of the network that were caused for this host.
    pub fn heal(&self, host: &str) {
        tracing::info!("heal {host}");
        self.change_links(host, |faults| *faults = LinkFaults::default());
        self.network.streams.resume(host);
    }

    fn change_links(&self, host: &str, change: impl FnOnce(&mut LinkFaults)) {
        self.with_host(host, |_| ());
        self.network.change(|links| change(links.faults.entry(host.to_owned()).or_default()));
    }
}

/// Faults of processes.
impl TestCluster {
    /// Like SIGSTOP. The clocks keep running.
    pub fn pause(&self, host: &str) {
        tracing::info!("pause {host}");
        self.process(host).set_paused(true);
    }

    pub fn resume(&self, host: &str) {
        tracing::info!("resume {host}");
        self.process(host).set_paused(false);
    }

    /// Like SIGKILL. A member also loses all that it has not fsynced.
    pub fn kill(&self, host: &str) {
        tracing::info!("kill {host}");
        let process = self.process(host);
        self.with_host(host, |host| host.process = None);
        drop(process);
        self.network.change(|links| drop(links.ports.remove(host)));
    }

    /// Kills the process of a host if it runs, and starts its programs again. Members and agents keep their data.
    pub fn restart(&self, host: &str) {
        let programs = self.with_host(host, |host| host.programs.clone());
        assert!(!programs.is_empty(), "{host} has no program to restart; start one with `run`");
        if self.with_host(host, |host| host.process.is_some()) {
            self.kill(host);
        }
        tracing::info!("start {host}");
        for program in programs {
            self.spawn(host, program());
        }
    }

    fn process(&self, host: &str) -> Rc<Process> {
        let process = self.with_host(host, |host| host.process.clone());
        process.unwrap_or_else(|| panic!("{host} has no process; start one with `spawn`, `run` or `restart`"))
    }
}

/// Faults of disks. They outlast a restart.
impl TestCluster {
    /// No fsync of this member ends.
    pub fn hang_disk(&self, member: &str) {
        tracing::info!("hang the disk of {member}");
        self.member(member).disk.fsync_time.send_replace(Duration::MAX);
    }

    pub fn slow_disk(&self, member: &str, fsync_time: Duration) {
        tracing::info!("an fsync of {member} takes {fsync_time:?}");
        self.member(member).disk.fsync_time.send_replace(fsync_time);
    }

    pub fn repair_disk(&self, member: &str) {
        self.slow_disk(member, FSYNC_TIME);
    }

    /// Restarts all members without their data. The new cluster has the same ID.
    pub fn replace_data(&self) {
        for (name, member) in &self.members {
            member.disk.wipe(&member.config);
            self.restart(name);
        }
    }
}
