"""Certificates, key stores and OAuth tokens, made with openssl and keytool."""

import base64
import http.server
import json
import shutil
import ssl
import subprocess
import time
from pathlib import Path

from sandbox import CACHE, GATEWAY, in_background, run

SECRETS = CACHE / "secrets"
PASSWORD = "store-s3cret"
HOSTS = ["localhost", "idp", "kafka", "kafka-1", "kafka-2", "kafka-3", "*.kafka-nodes.default.svc.cluster.local"]


def tool(command):
    return run(*command.split(), cwd=SECRETS)


def read(name):
    return (SECRETS / name).read_text()


def issue(name, issuer="ca", extensions="extendedKeyUsage=clientAuth", key="ec -pkeyopt ec_paramgen_curve:P-256"):
    tool(f"openssl req -new -newkey {key} -nodes -keyout {name}.key -subj /CN={name} -out request")
    (SECRETS / "extensions").write_text(extensions)
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {name}.key"
    options = "-extfile extensions" if extensions else ""
    certificate = tool(f"openssl x509 -req -in request -days 3650 {signer} {options}")
    (SECRETS / f"{name}.crt").write_text(certificate + (read("intermediate.crt") if issuer == "intermediate" else ""))


def tls_secret(name, issuer="ca"):
    return {"tls.crt": read(f"{name}.crt"), "tls.key": read(f"{name}.key"), "ca.crt": read(f"{issuer}.crt")}


def presents(address, name):
    return ssl.get_server_certificate(address, timeout=20) == read(f"{name}.crt")


def generate():
    stamp, source = SECRETS / "stamp", Path(__file__).read_text()
    if stamp.exists() and stamp.read_text() == source:
        return
    shutil.rmtree(SECRETS, ignore_errors=True)
    SECRETS.mkdir(parents=True)
    # Python's default context rejects a CA without a key usage.
    issue("ca", None, "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign")
    for name, issuer in [("other-ca", None), ("intermediate", "ca"), ("ca-true", "ca")]:
        issue(name, issuer, "basicConstraints=critical,CA:TRUE")
    issue("kafka", extensions="subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS), key="rsa:2048")
    issue("renewed", extensions="subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS))
    issue("alice")
    issue("bob")
    issue("untrusted", "other-ca")
    issue("p521", key="ec -pkeyopt ec_paramgen_curve:P-521")
    issue("v1", "intermediate", "")
    issue("any-usage", extensions="extendedKeyUsage=anyExtendedKeyUsage")
    issue("server-only", extensions="extendedKeyUsage=serverAuth")
    (SECRETS / "password").write_text(PASSWORD + "\n")
    (SECRETS / "kafka.pem").write_text(read("kafka.key") + read("kafka.crt"))
    for name, cipher in [("3des", "-v1 PBE-SHA1-3DES"), ("sha1", "-v2 aes-128-cbc -v2prf hmacWithSHA1")]:
        key = tool(f"openssl pkcs8 -topk8 -in kafka.key {cipher} -passout file:password")
        (SECRETS / f"kafka-{name}.pem").write_text(key + read("kafka.crt"))
    for name, original in [("keystore.key", "kafka.key"), ("keystore.pem", "kafka.crt"), ("truststore.pem", "ca.crt")]:
        (SECRETS / f"kafka.{name}").write_text(read(original))
    tool("openssl pkcs12 -export -in kafka.crt -inkey kafka.key -out kafka.keystore.p12 -passout file:password")
    keytool = f"keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass {PASSWORD}"
    source_store = f"-srckeystore kafka.keystore.p12 -srcstorepass {PASSWORD}"
    tool(f"{keytool} -importkeystore {source_store} -destkeystore kafka.keystore.jks -deststoretype JKS")
    for suffix, kind in [("jks", "JKS"), ("p12", "PKCS12")]:
        tool(f"{keytool} -importcert -file ca.crt -keystore kafka.truststore.{suffix} -storetype {kind}")
    (SECRETS / "jwks.json").write_text(json.dumps({"keys": [json_web_key("sig"), json_web_key("enc")]}))
    stamp.write_text(source)


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def json_web_key(use):
    tool(f"openssl genrsa -out {use}.key 2048")
    modulus = bytes.fromhex(tool(f"openssl rsa -in {use}.key -noout -modulus").split("=")[1])
    return {"kty": "RSA", "kid": use, "use": use, "e": "AQAB", "n": encode(modulus)}


def token(key="sig", **claims):
    now = int(time.time())
    claims = {"sub": "alice", "iss": "https://idp", "aud": "kafka", "iat": now, "exp": now + 3600} | claims
    body = ".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": key}, claims])
    command = ["openssl", "dgst", "-sha256", "-sign", SECRETS / f"{key}.key"]
    return f"{body}.{encode(subprocess.check_output(command, input=body.encode()))}"


class Jwks(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = read("jwks.json").encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def serve_jwks():
    """At http://idp:8080 and https://idp:8443."""
    plain, secured = (http.server.ThreadingHTTPServer((GATEWAY, port), Jwks) for port in [8080, 8443])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(SECRETS / "kafka.pem")
    secured.socket = context.wrap_socket(secured.socket, server_side=True)
    in_background(plain.serve_forever)
    in_background(secured.serve_forever)
