#!/usr/bin/env bash
# Writes samples.txt: keys, certificates and stores as OpenSSL 3.0 and Java 17's keytool create them.
# Each sample follows a line "== NAME". Binary ones are in Base64. The password is secret1.
set -euo pipefail
out=$(readlink -f "$(dirname "$0")")/samples.txt
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
cd "$dir"
mkdir s

key() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "s/$1.key"; }
root() { openssl req -x509 -key "s/$2.key" -subj "/CN=$3" -days 36500 -out "s/$1.crt" "${@:4}"; }
# NAME KEY CN ISSUER ISSUER-KEY EXTENSIONS OPTION… Without extensions, the certificate has version 1.
sign() {
    echo "${6:-}" >extensions
    openssl req -new -key "s/$2.key" -subj "/CN=$3" |
        openssl x509 -req -CA "s/$4.crt" -CAkey "s/$5.key" -days 36000 ${6:+-extfile extensions} -out "s/$1.crt" "${@:7}"
}
host=subjectAltName=DNS:localhost
ca=basicConstraints=CA:TRUE

for name in ca sub leaf; do key $name P-256; done
key p384 P-384
key p521 P-521
key k256 secp256k1
openssl genrsa -traditional -out s/rsa.key 2048
openssl genrsa -out s/rsa1024.key 1024
openssl genpkey -algorithm ed25519 -out s/ed25519.key
openssl genpkey -algorithm ed448 -out s/ed448.key

root ca ca ca
root same-name sub ca
root constrained ca ca -addext 'nameConstraints=permitted;DNS:example.com'
root p521-ca p521 p521-ca
root rsa-ca rsa rsa-ca
root rsa1024-ca rsa1024 rsa1024-ca
sign sub sub sub ca ca $ca
sign sub-no-ca sub sub ca ca basicConstraints=CA:FALSE
sign sub-v1 sub sub ca ca
sign sub-expired sub sub ca ca $ca -days -1
sign sub-for-servers sub sub ca ca "$ca"$'\nextendedKeyUsage=serverAuth'
sign last-ca p384 last-ca ca ca $ca,pathlen:0
sign sub-too-deep sub sub last-ca p384 $ca
sign leaf leaf localhost sub sub $host
sign v1 leaf localhost ca ca
sign v1-of-sub leaf localhost sub sub
sign v1-rsa rsa localhost rsa-ca rsa
sign of-p521 leaf localhost p521-ca p521 $host
sign of-rsa1024 leaf localhost rsa1024-ca rsa1024 $host
sign sha1 leaf localhost rsa-ca rsa $host -sha1
sign sha512 leaf localhost ca ca $host -sha512
for name in p384 p521 k256 rsa1024 ed25519 ed448; do sign $name $name localhost ca ca $host; done

lock=(-in s/leaf.key -passout pass:secret1 -provider legacy -provider default)
for scheme in SHA1-3DES SHA1-2DES SHA1-RC2-40 SHA1-RC2-128 MD5-DES SHA1-RC4-128; do
    openssl pkcs8 -topk8 "${lock[@]}" -v1 PBE-$scheme -out s/$scheme.key
done
for cipher in des3 aes128 aes256 camellia128; do
    openssl pkcs8 -topk8 "${lock[@]}" -v2 $cipher -out s/pbes2-$cipher.key
    openssl ec "${lock[@]}" -$cipher -out s/traditional-$cipher.key
done
openssl ec -in s/p384.key -no_public -out s/p384-bare.key
openssl ec -in s/leaf.key -param_enc explicit -out s/explicit.key
openssl req -new -key s/leaf.key -subj /CN=localhost -out s/request.csr
openssl x509 -in s/ca.crt -addtrust emailProtection -addreject clientAuth -out s/distrusted.crt
openssl crl2pkcs7 -nocrl -certfile s/ca.crt -out s/ca.p7b

export=(pkcs12 -export -inkey s/leaf.key -in s/v1.crt -passout pass:secret1)
openssl "${export[@]}" -legacy -out legacy.p12
openssl "${export[@]}" -keypbe camellia-128-cbc -out camellia.p12
for type in pkcs12 jks jceks; do
    keytool -genkeypair -keyalg EC -dname CN=localhost -validity 36000 -keystore keytool.$type -storetype $type \
        -storepass secret1 -keypass secret1 -J-Djdk.jceks.iterationCount=10000
done
openssl "${export[@]}" -certfile s/ca.crt -out mixed.pkcs12
keytool -importcert -noprompt -file s/rsa-ca.crt -keystore mixed.pkcs12 -storepass secret1
keytool -importkeystore -srckeystore mixed.pkcs12 -srcstorepass secret1 -destkeystore mixed.jks -deststoretype jks -deststorepass secret1
for file in *.p12 keytool.* mixed.*; do base64 "$file" >"s/$file"; done
for file in s/*; do
    echo "== ${file#s/}"
    cat "$file"
done >"$out"
