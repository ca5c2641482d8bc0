# shellcheck shell=bash
# Locks, elections, jobs and services, with their commands.
# variants: table json yaml name
cluster # setup
tenure lock run locks/a -- sh -c 'env | grep ^TENURE_LOCK | sort'
tenure lock run locks/a -- sh -c 'exit 7' # fails
tenure lock run locks/a -- sh -c 'kill -KILL $$' # fails
tenure lock run locks/a -- no-such-program # fails
tenure lock run locks/a -- "$CLIENT" lock run locks/a -- echo nested
tenure lock run locks/a --shared -- "$CLIENT" lock run locks/a -- echo nested # fails
tenure lock run locks/p --permits 2 -- true
spawn holder tenure lock run locks/a --holder ann --ttl 1m -- sh -c 'echo held; exec sleep 600'
await grep held holder.out # setup
tenure lock run locks/a --wait 100ms -- true # fails
tenure lock ls
tenure lock who locks/a
tenure lock who locks/free # any code
tenure lock break locks/a --token 1 # fails
tenure lock break locks/a --reason hangs
finish holder # fails
tenure lock history locks/a
tenure lease explain locks/a
tenure elect leaders/a one --holder ann -- echo leading
spawn leader tenure elect leaders/a two --holder bob --ttl 1m
await prints bob lock who leaders/a # setup
spawn observer tenure elect leaders/a --observe
await grep -E 'two|dHdv' observer.out # setup
stop observer # any code
stop leader # any code
spawn web tenure service register web --port 80 --address 192.0.2.1 --id web-1 --tag blue --meta zone=a --ttl 1m
await prints healthy service get web # setup
tenure service ls
tenure service get web
tenure service get missing # any code
tenure service watch web --count 1
tenure service maintenance web web-1 --reason 'new disk'
tenure service get web --healthy # any code
tenure service maintenance web web-1 --end
tenure service deregister web web-1
tenure service deregister web web-9 # fails
stop web # setup, any code
spawn job tenure service register job --port 81 --address 192.0.2.1 --id job-1 -- sh -c 'until grep -q registered job.*; do sleep 0.2; done; exit 3'
finish job # fails
spawn yearly tenure cron run yearly --every '0 0 29 2 *' --tz UTC --host ann -- true
await prints yearly cron ls # setup
tenure cron ls
stop yearly # any code
spawn often tenure cron run often --every '* * * * * *' --tz UTC --host ann -- sh -c 'exit 3'
await prints 'exit code 3' cron ls often # setup
stop often # setup, any code
tenure cron ls often # shape
tenure cron run bad --every never -- true # fails
tenure cron rm yearly
tenure cron rm missing # fails
tenure lock run locks/a --quiet -- true
spawn keeper tenure lock run locks/a --holder ann --ttl 1m -- sleep 600
await prints ann lock who locks/a # setup
spawn chief tenure elect leaders/a two --holder bob --ttl 1m
await prints bob lock who leaders/a # setup
tenure lock run locks/a --wait 0 -- true # fails
tenure elect leaders/a three --wait 0 # fails
stop keeper # setup, any code
stop chief # setup, any code
tenure pool set a --slots 1 # new
tenure pool run a --one -- true # new
tenure pool ls # new
tenure pool show a # new
tenure pool rm a # new
