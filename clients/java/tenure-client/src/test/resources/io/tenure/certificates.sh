#!/usr/bin/env bash
# Writes the files of TlsTest into the current directory. Needs OpenSSL 3.
set -euo pipefail

# certify NAME ISSUER EXTENSION
certify() { openssl req -config /dev/null -x509 -key "$1.key" -subj "/CN=$1" -CA "$2.pem" -CAkey "$2.key" -addext "$3" -out "$1.pem"; }
is_ca=basicConstraints=critical,CA:TRUE is_client=extendedKeyUsage=clientAuth

# These keys are SEC1, after a block of parameters.
for name in ca other-ca team server elsewhere ec leaf stranger; do openssl ecparam -genkey -name prime256v1 -out $name.key; done
openssl ecparam -genkey -name secp384r1 -out p384.key
openssl genrsa -out rsa.key 2048

for name in ca other-ca; do openssl req -config /dev/null -x509 -key $name.key -subj /CN=$name -addext $is_ca -out $name.pem; done
for name in ec p384 rsa; do certify $name ca $is_client; done
certify server ca subjectAltName=IP:127.0.0.1
certify elsewhere ca subjectAltName=DNS:elsewhere.test
certify team ca $is_ca
certify leaf team $is_client
certify stranger other-ca $is_client

openssl pkey -in ec.key -out ec-pkcs8.key
openssl pkey -in rsa.key -traditional -out rsa-pkcs1.key
openssl pkey -in ec.key -aes128 -passout pass:secret -out encrypted.key
openssl pkey -in rsa.key -traditional -aes128 -passout pass:secret -out encrypted-pkcs1.key
cat leaf.pem team.pem >chain.pem
openssl x509 -in leaf.pem -text | cat leaf.key - chain.pem ca.pem >combined.pem
sed '$d' chain.pem >cut.pem
sed 3d ec.pem >damaged.pem
sed '3s/./?/' ec.pem >garbled.pem
head -c 5000000 /dev/zero >huge.pem
