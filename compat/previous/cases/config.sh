# shellcheck shell=bash
# Configuration sets and web sessions.
# variants: table json yaml name
cluster # setup
tenure config set common log.format json --author ann
tenure config set shop workers 4 --author ann --note first
tenure config set shop extends common --author ann
tenure config set shop workers 4 --author ann
tenure config set shop workers 9 --for 1h --author ann --note sale
tenure config set shop banner on --for 1h --author ann
tenure config set missing a 1 --for 1h # fails
tenure config ls
tenure config get shop
tenure config get shop workers
tenure config get shop --own
tenure config get shop --at 1
tenure config get missing # fails
tenure config rm shop workers --override
printf 'price: 9.90\nlog: {level: info}\nhosts: [a, b]\n' | tenure config import shop --format yaml --merge --author ann
printf 'a: 1' | tenure config import shop --format yaml --dry-run
printf 'a: [' | tenure config import shop --format yaml # fails
tenure config export shop # exact
tenure config export shop --format docker # exact
tenure config export shop --format json # exact
tenure config export shop --format yaml # exact
tenure config export shop --format toml # exact
tenure config export shop --format properties # exact
tenure config history shop
tenure config diff shop 1 3
tenure config rollback shop 2 --author ann
spawn watcher tenure config watch shop --file shop.env -- touch reloaded
await test -e reloaded # setup
stop watcher # any code
cat shop.env # exact
tenure config history shop --forget price
tenure config rm shop workers --author ann
tenure config rm shop --author ann
plain tenure config rm shop --all --author ann || true # setup
tenure config ls --deleted
tenure config history shop --overrides
VISUAL=true tenure config edit common
plain tenure config set vault workers 4 --author ann # setup
tenure config set vault workers 8x --author ann
plain tenure config set vault workers 8x --change-type --author ann || true # setup
plain tenure config set vault password hunter --author ann # setup
tenure config diff vault
export TENURE_SESSION_NAMESPACE=shop # setup
tenure session create alice --data '{"cart":["tea"]}' --idle 1h --lifetime 9h
token="$(plain tenure session create bob --idle 1h -o name)" # setup
tenure session get -- "$token"
tenure session set '{"cart":1}' -- "$token"
tenure session touch -- "$token"
tenure session ls alice
tenure session rotate -- "$token"
tenure session get -- "$token" # fails
tenure session end --user alice
unset TENURE_SESSION_NAMESPACE # setup
tenure session create eve
