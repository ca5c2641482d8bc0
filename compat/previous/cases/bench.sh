# shellcheck shell=bash
# The load generator, with as little load as possible.
# variants: table json
cluster # setup
few=(--total 4 --rounds 1 --in-flight 1 --connections 1) # setup
tenure bench put "${few[@]}" --keys 2 --json put.json # shape
tenure bench get "${few[@]}" --keys 2 # shape
tenure bench range "${few[@]}" --keys 4 --span 2 # shape
tenure bench txn "${few[@]}" --keys 2 # shape
tenure bench grant "${few[@]}" # shape
tenure bench revoke "${few[@]}" # shape
tenure bench keepalive "${few[@]}" --leases 2 --streams 1 # shape
tenure bench lock "${few[@]}" --waiters 2 # shape
tenure bench clients --clients 1 --ttl 3s --duration 2s # shape
tenure bench fleet --agents 1 --services 2 --instances 4 --own-instances 1 --duration 1s # new
tenure bench hold --leases 2 --ttl 3s --duration 2s --streams 1 # shape
tenure bench expire --leases 2 --ttl 3s --streams 1 # shape
# No goal may depend on the machine's speed. This waiting shell uses no CPU time, so that goal is always missed as not measured.
tenure bench leases --only renew --leases 10 --duration 200ms --pid $$ --goal 'throughput_per_s>=0' # shape, fails
tenure bench failover --leases 2 --ttl 3s --duration 200ms # shape
tenure bench watch --watchers 1 --streams 1 --events 4 --rounds 1 # shape
tenure bench report put.json # shape
plain tenure user add root:pw && plain tenure auth enable # setup
tenure bench login "${few[@]}" --user root:pw # shape
tenure bench cache --caches 2 --duration 200ms --user root:pw # shape
