#!/usr/bin/env bash
# Writes the certificates and stores of cases.txt into the current directory, with openssl and keytool.
# Needs OpenSSL 3.0 or 3.1: later versions of `openssl x509` write no v1 certificates.
set -euo pipefail
here=$(dirname "$0")

ec() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:${2:-P-256}" -out "$1.key"; }
rsa() { openssl genpkey -quiet -algorithm RSA -pkeyopt "rsa_keygen_bits:$2" -out "$1.key"; }

# issue NAME ISSUER EXTENSIONS [OPTION...] writes NAME.crt with the chain, and NAME.pem with the key and the chain.
issue() {
    local name=$1 issuer=$2 extensions=$3 options
    shift 3
    [ -e "$name.key" ] || ec "$name"
    options=(-key "$name.key")
    if [ "$issuer" != self ]; then
        openssl pkey -in "$name.key" -pubout -out public
        options=(-CA "$issuer.crt" -CAkey "$issuer.key" -force_pubkey public)
    fi
    tr ' ' '\n' <<<"$extensions" >request.cnf
    [ -z "$extensions" ] || options+=(-extfile request.cnf)
    openssl x509 -new -subj "/CN=$name" -days 30 "${options[@]}" "$@" -out "$name.crt"
    [ "$issuer" = self ] || cat "$issuer.crt" >>"$name.crt"
    cat "$name.key" "$name.crt" >"$name.pem"
}

ca=basicConstraints=critical,CA:TRUE
leaf=basicConstraints=CA:FALSE
issue ca self $ca
issue other-ca self $ca
issue forged-ca self $ca -subj /CN=ca
issue sub ca $ca,pathlen:0
issue deep-sub sub $ca
issue expired-sub ca $ca -days 0
issue nosign-sub ca "$ca keyUsage=digitalSignature"
issue any-sub ca "$ca extendedKeyUsage=anyExtendedKeyUsage"
issue email-sub ca "$ca extendedKeyUsage=emailProtection"
issue constrained-sub ca "$ca nameConstraints=critical,permitted;DNS:example.test"
issue pinned self $leaf
ec p521-sub P-521
issue p521-sub ca $ca
rsa weak-sub 1024
issue weak-sub ca $ca
rsa rsa 2048
rsa rsa1024 1024
ec p521 P-521
openssl genpkey -algorithm ED25519 -out ed25519.key
openssl genpkey -algorithm ED448 -out ed448.key
for name in good second rsa rsa1024 p521 ed25519 ed448; do issue $name ca $leaf; done
issue v1 ca ''
for issuer in sub other-ca forged-ca deep-sub expired-sub nosign-sub constrained-sub good v1; do issue v1-$issuer $issuer ''; done
for issuer in other-ca pinned nosign-sub any-sub email-sub p521-sub weak-sub; do issue by-$issuer $issuer $leaf; done
for issuer in sub forged-ca good; do issue ca-$issuer $issuer $ca; done
issue a.example.test constrained-sub ''
issue same-name-sub ca "$ca nameConstraints=critical,permitted;DNS:example.test" -subj /CN=ca
issue by-same-name-sub same-name-sub $leaf
for name in badexample.test b.example.test; do issue $name constrained-sub subjectAltName=IP:127.0.0.1; done
issue team-sub ca "$ca nameConstraints=critical,permitted;IP:127.1.0.0/255.255.0.0,permitted;email:example.test,excluded;DNS:admin"
for name in 127.0.0.1 127.1.0.1 admin; do issue $name team-sub subjectAltName=URI:spiffe://example.test/a; done
for domain in example other; do issue mail-$domain team-sub $leaf -subj /emailAddress=a@$domain.test/CN=mail; done
issue ip-only ca subjectAltName=IP:127.0.0.1 -subj /CN=localhost
issue ip-only-constrained constrained-sub subjectAltName=IP:127.0.0.1 -subj /CN=localhost
issue other-dns ca subjectAltName=DNS:example.test -subj /CN=localhost
openssl x509 -in constrained-sub.crt -out constrained-anchor.crt
issue v1-expired sub '' -days 0
issue ca-certsign ca "$ca keyUsage=keyCertSign"
issue ca-critical ca "$ca 1.2.3.4=critical,DER:0500"
issue ca-email ca "$ca extendedKeyUsage=emailProtection"
issue any ca extendedKeyUsage=anyExtendedKeyUsage
issue server-only ca extendedKeyUsage=serverAuth
issue client-only ca extendedKeyUsage=clientAuth
issue encipher ca keyUsage=keyEncipherment
issue netscape ca nsCertType=email
issue sha1 ca $leaf -sha1
crl=URI:http://127.0.0.1/ca.crl
issue crl ca crlDistributionPoints=$crl
issue critical-crl ca "$ca crlDistributionPoints=critical,$crl"
issue by-critical-crl critical-crl $leaf
issue malformed-critical ca 2.5.29.19=critical,DER:0500
issue no-subject ca subjectAltName=DNS:localhost -subj /
issue no-names ca $leaf -subj /
issue critical-names ca subjectAltName=critical,DNS:localhost -subj /

policy=certificatePolicies
explicit=policyConstraints=requireExplicitPolicy
mapping="$policy=1.2.3 policyMappings=1.2.3:1.2.4"
issue explicit ca "$ca $explicit:0 $policy=1.2.3"
issue skip1 ca "$ca $explicit:1"
issue skip2 ca "$ca $explicit:2"
issue inhibit ca "$ca $explicit:0,inhibitPolicyMapping:0 inhibitAnyPolicy=0 $policy=2.5.29.32.0"
issue mapped explicit "$ca $mapping"
issue unmapped inhibit "$ca $mapping"
for issuer in explicit skip1 skip2; do issue none-$issuer $issuer $leaf; done
for issuer in explicit inhibit; do issue any-$issuer $issuer $policy=2.5.29.32.0; done
for issuer in explicit inhibit mapped; do issue p3-$issuer $issuer $policy=1.2.3; done
for issuer in explicit mapped unmapped; do issue p4-$issuer $issuer $policy=1.2.4; done

legacy=(-provider legacy -provider default)
encrypt() { openssl pkcs8 -topk8 -in good.key -passout pass:keypass "${@:2}" | cat - good.crt >"$1.pem"; }
encrypt 3des -v1 PBE-SHA1-3DES
encrypt rc2 -v1 PBE-SHA1-RC2-40 "${legacy[@]}"
encrypt md5 -v1 PBE-MD5-DES "${legacy[@]}"
encrypt hmac-sha1 -v2 aes-256-cbc -v2prf hmacWithSHA1
openssl pkey -in good.key -traditional -aes256 -passout pass:keypass | cat - good.crt >traditional.pem
openssl x509 -in ca.crt -outform DER -out ca.der
for name in good second rsa rsa1024 p521 ed25519 ed448 by-other-ca v1-sub; do
    openssl pkcs12 -export -in $name.pem -name $name -passout pass:secret -out $name.p12
done
openssl pkcs12 -export -legacy -in good.pem -passout pass:secret -out legacy.p12
openssl pkcs12 -export -nokeys -in ca.crt -passout pass:secret -out unmarked.p12

# import STORE NAME ALIAS [KEY_PASSWORD [STORE_PASSWORD]]
import() {
    local type=${1#*.}
    echo "-importkeystore -srckeystore $2.p12 -srcstorepass secret -srcalias $2 -destalias $3 -destkeystore $1" \
        "-deststoretype ${type/p12/pkcs12} -destkeypass ${4:-secret} -deststorepass ${5:-secret}"
}
trust() { echo "-importcert -noprompt -keystore $1 -storetype $2 -storepass secret -alias $3 -file $3.crt"; }
{
    trust good.jks jks ca
    for name in good rsa p521 v1-sub; do import $name.jks $name key; done
    import keypass.jks good key keypass
    import unicode.jks good key klíček řeřicha
    import good.jceks good key
    for type in jks p12; do
        import issuers.$type by-other-ca a
        import issuers.$type good b
        import equals.$type good broker
        import equals.$type second p
    done
    import types.jks good a
    import types.jks rsa b
    import unusable.jks rsa1024 a
    import unusable.jks good b
    import passwords.jks good a
    import passwords.jks second b keypass
    trust trust.jks jks other-ca
    trust trust.jks jks ca
    trust trust.p12 pkcs12 ca
    echo "-genkeypair -keystore self.jks -storetype jks -storepass secret -keypass keypass -keyalg EC -groupname secp521r1 -dname CN=self"
} | java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC --add-exports java.base/sun.security.tools.keytool=ALL-UNNAMED "$here/Keytool.java"
head -c 200 good.jks >truncated.jks
