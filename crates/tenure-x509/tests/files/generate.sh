#!/bin/bash
# Generates the files in this folder with OpenSSL 3.0 and keytool. Later versions of OpenSSL do not create certificates of version 1.
# NAME.pem has a certificate, its intermediate CAs and its key. The keys are only for tests.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
trap 'rm -r "$PWD"' EXIT
echo 01 >serial
touch index
printf '%s\n' '[ca]' default_ca=d '[d]' database=index serial=serial new_certs_dir=. unique_subject=no default_md=sha256 \
    default_crl_days=1 policy=p '[p]' commonName=optional '[req]' distinguished_name=p 'string_mask=$ENV::MASK' >config
export MASK=utf8only

HOSTS=subjectAltName=DNS:localhost,DNS:n1.etcd,IP:127.0.0.1
CA=basicConstraints=critical,CA:TRUE
PAST=(-enddate 20210101000000Z)

ec() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key"; }
rsa() { openssl genrsa -out "$1.key" "$2"; }
sign() { # [CN=COMMON_NAME] sign NAME ISSUER EXTENSIONS [OPTION...]
    [ -e "$1.key" ] || ec "$1" P-256
    local options=(-cert "$2.crt")
    [ "$1" != "$2" ] || options=(-selfsign)
    [ -z "$3" ] || options+=(-extfile extensions)
    tr ' ' '\n' <<<"$3" >extensions
    openssl req -config config -new -utf8 -key "$1.key" -subj "/CN=${CN:-$1}" -out request
    openssl ca -config config -batch -notext -preserveDN -in request -keyfile "$2.key" "${options[@]}" \
        -startdate 20200101000000Z -enddate 21200101000000Z "${@:4}" -out "$1.crt"
    if [ "$1" = "$2" ]; then : >"$1.chain"; else cat "$1.crt" "$2.chain" >"$1.chain"; fi
}
trust() { cat "$1.crt" >>trusted; }
root() { sign "$1" "$1" "${@:2}"; trust "$1"; }
leaf() { sign "$@"; cat "$1.crt" "$2.chain" "$1.key" >"$out/$1.pem"; }
below_root() { root "$@"; CN='' leaf "of-$1" "$1" $HOSTS; }
below_intermediate() { sign "$@"; leaf "of-$1" "$1" $HOSTS; }

root ca $CA
leaf plain ca $HOSTS

# Leaves
leaf marked-as-ca ca "$HOSTS $CA"
leaf version-1 ca ''
leaf self-signed self-signed "$HOSTS $CA"; trust self-signed
sign unknown-ca unknown-ca $CA
leaf listed unknown-ca $HOSTS; trust listed
leaf listed-expired unknown-ca $HOSTS "${PAST[@]}"; trust listed-expired
leaf of-unknown-ca unknown-ca $HOSTS
leaf expired ca $HOSTS "${PAST[@]}"
CN=ca leaf named-like-ca ca "$HOSTS authorityKeyIdentifier=none"
CN=Users/CN=alice leaf two-names ca $HOSTS
MASK=pkix CN=root/CN=jörg leaf name-in-utf16 ca $HOSTS
MASK=nombstr CN=root/CN=jörg leaf name-in-latin1 ca $HOSTS
leaf any-usage ca "$HOSTS extendedKeyUsage=anyExtendedKeyUsage keyUsage=keyEncipherment"
leaf other-usage ca "$HOSTS $CA extendedKeyUsage=codeSigning"
leaf critical-policy ca "$HOSTS certificatePolicies=critical,1.2.3"
leaf short-wildcard ca 'subjectAltName=DNS:*.etcd,IP:127.0.0.1'

# Keys and signatures
ec p521 P-521; leaf p521 ca $HOSTS -md sha512
for bits in 1024 2560 8192; do rsa rsa$bits $bits; leaf rsa$bits ca $HOSTS; done
openssl genpkey -algorithm ed25519 -out ed25519.key; leaf ed25519 ca $HOSTS
ec whole P-384; openssl ec -in whole.key -no_public -out without-public-part.key; leaf without-public-part ca $HOSTS
keytool -genkeypair -keyalg EC -dname CN=keytool -keystore store.p12 -storepass secret
openssl pkcs12 -in store.p12 -passin pass:secret -nodes -nocerts -out keytool.key; leaf keytool ca $HOSTS
ec p521-ca P-521; below_root p521-ca $CA
cp rsa8192.key rsa-ca.key; root rsa-ca $CA -md sha1
leaf pss rsa-ca $HOSTS -md sha512 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest
leaf sha1 rsa-ca $HOSTS -md sha1
rsa weak-ca 1024; below_root weak-ca $CA

# Trusted issuers
below_root version-1-ca ''
below_root expired-ca $CA "${PAST[@]}"
below_root no-ca basicConstraints=CA:FALSE
below_root unmarked-ca $HOSTS
below_root code-ca "$CA extendedKeyUsage=codeSigning"
root renewed-ca $CA "${PAST[@]}"; leaf of-renewed-ca renewed-ca "$HOSTS authorityKeyIdentifier=keyid,issuer:always"; root renewed-ca $CA
CN=ca root next-ca $CA; leaf of-next-ca next-ca "$HOSTS authorityKeyIdentifier=none"
CN=ca sign false-ca false-ca $CA; leaf of-false-ca false-ca "$HOSTS $CA"
root narrow-ca "$CA nameConstraints=critical,permitted;DNS:example.com"; leaf of-narrow-ca narrow-ca "$HOSTS $CA"
root short-ca $CA,pathlen:0; below_intermediate too-deep short-ca $CA

# Intermediate issuers
below_intermediate team ca $CA,pathlen:0
below_intermediate expired-team ca $CA "${PAST[@]}"
below_intermediate signless-team ca "$CA keyUsage=digitalSignature"
below_intermediate policy-team ca "$CA certificatePolicies=critical,1.2.3"
leaf of-plain plain $HOSTS
leaf of-version-1 version-1 $HOSTS
sign crossed expired-ca $CA; mv crossed.crt first.crt; sign crossed ca $CA
cat first.crt crossed.crt >crossed.chain; leaf cross-signed crossed $HOSTS

# Revocation
leaf revoked ca $HOSTS
below_intermediate revoked-ca ca $CA
sign revoked-trusted-ca ca $CA; trust revoked-trusted-ca; : >revoked-trusted-ca.chain
leaf of-revoked-trusted-ca revoked-trusted-ca $HOSTS
leaf revoked-by-other-ca p521-ca $HOSTS -rand_serial
as_ca=(ca -config config -cert ca.crt -keyfile ca.key)
for name in revoked revoked-ca revoked-trusted-ca revoked-by-other-ca; do
    openssl "${as_ca[@]}" -revoke $name.crt -crl_reason superseded
done
openssl "${as_ca[@]}" -gencrl -out "$out/crl.pem"
: >index; openssl x509 -in revoked.crt -noout -serial | cut -d= -f2 >serial
leaf same-serial p521-ca $HOSTS
cp trusted "$out/trusted.pem"
