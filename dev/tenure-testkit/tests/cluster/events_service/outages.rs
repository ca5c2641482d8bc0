//! Outages in which the members still answer each other.

use std::ops::Range;

use tenure_testkit::{TestCluster, simulate};

use super::{HOUR_MS, entries, grant, lease, of_kinds, sleep_ms};

#[test]
fn hung_disks_lose_the_quorum_only_if_no_majority_can_write() {
    // The disks of the members in the range hang. Member 0 leads.
    for (size, Range { start, end }, dead, outage_count) in [
        (3, 0..1, None, 0),
        (3, 1..2, None, 0),
        (3, 1..3, None, 1),
        (3, 0..2, None, 1),
        (3, 0..3, None, 1),
        (3, 1..2, Some(2_usize), 1),
        (1, 0..1, None, 1),
    ] {
        simulate(async move || {
            let cluster = TestCluster::start(size).await;
            let client = cluster.patient_client("a");
            grant(&client, [lease("", &[], HOUR_MS)]).await;
            sleep_ms(5000).await;
            let members = [vec![cluster.leader().await], cluster.followers().await].concat();
            if let Some(dead) = dead {
                cluster.kill(members[dead]);
            }
            members[start..end].iter().for_each(|member| cluster.hang_disk(member));
            sleep_ms(20_000).await;
            members[start..end].iter().for_each(|member| cluster.repair_disk(member));
            sleep_ms(10_000).await;
            let outages = entries(&client, of_kinds(&["quorum_lost"])).await;
            assert_eq!(outages.len(), outage_count, "{size} {start}..{end} {dead:?}: {outages:?}");
            assert!(outages.iter().all(|outage| outage.duration_ms.abs_diff(20_000) < 3000), "{outages:?}");
        });
    }
}
