//! Tests of whole servers in this process, over real connections.

mod cluster;
mod etcd_api;
mod leases;
mod limits;
mod served;
