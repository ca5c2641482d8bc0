"""After an outage, a list keeps its late and missing instances for a time, so that they can register again."""

import json
import time

from recipes import eventually

HOUR_MS = 3_600_000
# Longer than the longest recovery, which is 15 s.
OUTAGE_MS = 16_000
# A library may notice the end of the outage a second early.
RECOVERY_SECONDS_MIN = 13


def test_instances_stay_listed_after_an_outage(servers, start, new_proxy, languages):
    def put(instance, health="healthy", lease=0):
        servers.put(f"/services/web/{instance}", json.dumps({"address": "127.0.0.1", "health": health}), lease)

    def listed(driver):
        return driver.call("discover", service="web")["ids"]

    def expect(drivers, ids):
        eventually(lambda: {driver: listed(driver) for driver in drivers}, dict.fromkeys(drivers, ids))

    proxy = new_proxy()
    cut_off = [start(language, endpoints=proxy.addresses) for language in languages]
    connected = [start(language) for language in languages]
    everything = ["fails", "gone", "late", "repaired", "returns"]
    for instance in everything:
        put(instance)
    expect(cut_off + connected, everything)

    with proxy.down():
        granted = servers.post("/tenure/v1/leases/grant", leases=[{"ttl_ms": 1000, "grace_ms": HOUR_MS}])
        put("late", lease=granted["results"][0]["lease"]["id"])
        put("fails", "critical")
        servers.put("/maintenance/web/repaired", "new disk")
        for instance in ("gone", "repaired", "returns"):
            servers.delete(f"/services/web/{instance}")
        expect(connected, [])
        servers.outlast(OUTAGE_MS)
        expect(cut_off, everything)
        repaired_at = time.monotonic()

    def recovering(driver):
        ids = listed(driver)
        is_early = time.monotonic() - repaired_at < RECOVERY_SECONDS_MIN
        assert not is_early or {"gone", "late", "returns"} <= set(ids), f"{driver}: {ids}"
        assert "gone" in ids or not {"fails", "repaired"} & set(ids), f"{driver}: {ids}"
        return ids

    eventually(lambda: [driver for driver in cut_off if {"fails", "repaired"} & set(recovering(driver))], [])
    put("returns")
    eventually(lambda: {driver: recovering(driver) for driver in cut_off}, {driver: ["returns"] for driver in cut_off})
