//! Tests that the cluster detects a member whose state differs from that of the others (S5 in docs/reference/guarantees.md).

use std::{fs, path::Path};

use tenure_proto::etcdserverpb as pb;

use super::SHORT_LOG;
use crate::harness::{Cluster, block_on};

const KEY: &[u8] = b"word";
const RIGHT: &[u8] = b"what all members of this cluster have under this key";
const WRONG: &[u8] = b"what one member of this cluster has under this key: ";

fn crc32c(parts: &[&[u8]]) -> u32 {
    let mut crc = u32::MAX;
    for byte in parts.concat() {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ (if crc & 1 == 1 { 0x82f6_3b78 } else { 0 });
        }
    }
    !crc
}

/// Changes a value in the checkpoint and corrects its checksum, so that the directory alone does not show the damage. A
/// row in the file consists of the key (13 bytes for a record), the content, which ends with the user's key and value,
/// and a checksum of both. Unused pages contain copies of the row.
fn alter(data_dir: &Path) {
    let file = data_dir.join("checkpoint/data.mdb");
    let mut bytes = fs::read(&file).expect("the checkpoint");
    let value = [KEY, RIGHT].concat();
    let places: Vec<usize> =
        (0..bytes.len() - value.len()).filter(|at| bytes[*at..].starts_with(&value)).collect();
    let mut altered = 0;
    for at in places {
        let (content, end) = (at - 28, at + value.len());
        let (key, sum) = (content - 13..content, end..end + 4);
        let checksum = |bytes: &[u8]| crc32c(&[&bytes[key.clone()], &bytes[content..end]]).to_le_bytes();
        if bytes[sum.clone()] != checksum(&bytes) {
            continue;
        }
        bytes[end - RIGHT.len()..end].copy_from_slice(WRONG);
        let right = checksum(&bytes);
        bytes[sum].copy_from_slice(&right);
        altered += 1;
    }
    assert!(altered > 0, "the row is where it should be");
    fs::write(&file, bytes).expect("it can be written");
}

#[test]
fn a_member_with_different_data_exits_and_the_others_serve() {
    block_on(async {
        let mut cluster = Cluster::start_durable(3, &SHORT_LOG);
        cluster.put_many("k", 100, 100).await;
        let put = pb::PutRequest { key: KEY.into(), value: RIGHT.into(), ..Default::default() };
        cluster.members[0].kv().put(put).await.expect("it can be written");
        cluster.wait_until_equal().await;
        let wrong = cluster.follower();
        let id = cluster.members[wrong].status().await.and_then(|status| status.header);
        let id = id.expect("it serves").member_id;
        cluster.stop(wrong);
        alter(&cluster.data_dir(wrong));
        // There are no writes in the meantime. The restart alone must reveal the difference.
        cluster.launch(wrong, &[]);
        let (status, said) = cluster.ends(wrong);
        assert_eq!(status.code(), Some(78), "{said}");
        assert!(said.contains("the state of this member differs from the majority"), "{said}");

        cluster.put_elsewhere(wrong, "on", 200, 10).await;
        cluster.wait_until_equal().await;
        let others: Vec<usize> = (0..3).filter(|place| *place != wrong).collect();
        for place in &others {
            let member = &cluster.members[*place];
            let ask = pb::RangeRequest { key: KEY.into(), ..Default::default() };
            let found = member.kv().range(ask).await.expect("it serves").into_inner();
            assert_eq!(found.kvs[0].value, RIGHT);
            let corrupt = pb::AlarmMember { member_id: id, alarm: pb::AlarmType::Corrupt.into() };
            assert_eq!(cluster.alarms(*place).await, [corrupt]);
            assert!(member.metric("tenure_agreed_index").await > 1.0);
        }
        // Another restart does not help, and `--force-new-cluster` refuses this data.
        cluster.launch(wrong, &[]);
        let (status, said) = cluster.ends(wrong);
        assert_eq!(status.code(), Some(78), "{said}");
        cluster.launch(wrong, &["--force-new-cluster"]);
        let (status, said) = cluster.ends(wrong);
        assert_eq!(status.code(), Some(1), "{said}");
        assert!(said.contains("Start another member with --force-new-cluster"), "{said}");
        // After the member is removed, its alarm is gone too.
        cluster.remove(wrong);
        assert_eq!(cluster.alarms(0).await, []);
    });
}
