# shellcheck shell=bash
# Users, roles, logins and certificates.
# variants: table json yaml name
cluster # setup
tenure auth status
tenure auth enable # fails
tenure user add root:pw
tenure role add dev
tenure role add dev # fails
tenure user add ann:pw --role dev
tenure user add robot --no-password
tenure role grant-permission dev readwrite app/ --prefix
tenure role grant-permission dev read a z
tenure role allow dev --lock locks/a --config shop
tenure role revoke-permission dev a z
tenure role get dev
tenure role list
tenure user grant-role robot dev
tenure user revoke-role robot dev
echo new | tenure user passwd ann --interactive=false
tenure user get ann --detail
tenure user get nobody # fails
tenure user list
tenure auth enable
tenure get app/a # fails
tenure get app/a --user ann:wrong # fails
tenure put app/a 1 --user ann:new
tenure put secret 1 --user ann:new # fails
tenure lease grant 1h --id 0xa1 --holder ann --reserved --user ann:new
tenure lease grant 1h --id 0xa2 --holder root --on locks/payroll --user root:pw
tenure lease keepalive 0xa2 --once --user ann:new # fails
tenure lease keepalive 0xa1 0xa2 --once --user ann:new # fails
tenure lease keepalive 0xa2 --user ann:new # fails
tenure lease revoke 0xa2 --user ann:new # fails
tenure lease ls --user ann:new
plain tenure role allow dev --session-namespace shop --read-only --user root:pw # setup
token="$(plain tenure session create bob --namespace shop -o name --user root:pw)" # setup
TENURE_USER=ann:new tenure session touch --namespace shop -- "$token" # fails
tenure user delete robot --user root:pw
tenure role delete dev --user root:pw
echo other | server auth recover --data-dir n1 --interactive=false
tenure auth disable --user root:other
tenure cert init n1=127.0.0.1 --client ann --dir certs
tenure cert member n2=127.0.0.2 --dir certs
tenure cert client bob --dir certs
tenure cert client bob --dir certs # fails
tenure cert agent a1=127.0.0.3 --dir certs
find certs -type f | sort
