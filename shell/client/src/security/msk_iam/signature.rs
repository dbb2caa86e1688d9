//! An IAM token: a URL for `kafka-cluster:Connect`, presigned with Signature Version 4, in base64url.

use base64ct::{Base64UrlUnpadded, Encoding};
use hmac::{Hmac, KeyInit, Mac};
use jiff::Timestamp;
use object_store::aws::AwsCredential;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const LIFETIME_SECONDS: &str = "900";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub struct Signer<'a> {
    pub credential: &'a AwsCredential,
    pub region: &'a str,
    pub user_agent: &'a str,
}

impl Signer<'_> {
    pub fn token(&self, now: Timestamp) -> String {
        let time = format!("{now:.0}").replace(['-', ':'], "");
        let host = format!("kafka.{}.amazonaws.com", self.region);
        let scope = format!("{}/{}/kafka-cluster/aws4_request", &time[..8], self.region);
        let mut query = vec![
            parameter("Action", "kafka-cluster:Connect"),
            parameter("X-Amz-Algorithm", ALGORITHM),
            parameter("X-Amz-Credential", &format!("{}/{scope}", self.credential.key_id)),
            parameter("X-Amz-Date", &time),
            parameter("X-Amz-Expires", LIFETIME_SECONDS),
            parameter("X-Amz-SignedHeaders", "host"),
        ];
        let session = self.credential.token.iter().filter(|token| !token.is_empty());
        query.extend(session.map(|token| parameter("X-Amz-Security-Token", token)));

        let mut sorted = query.clone();
        sorted.sort();
        let request = format!("GET\n/\n{}\nhost:{host}\n\nhost\n{}", sorted.join("&"), hex(&Sha256::digest("")));
        let signed = format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex(&Sha256::digest(request)));
        let secret = format!("AWS4{}", self.credential.secret_key).into_bytes();
        let key = scope.split('/').fold(secret, |key, part| mac(&key, part));

        query.push(parameter("X-Amz-Signature", &hex(&mac(&key, &signed))));
        query.push(parameter("User-Agent", self.user_agent));
        Base64UrlUnpadded::encode_string(format!("https://{host}/?{}", query.join("&")).as_bytes())
    }
}

fn parameter(name: &str, value: &str) -> String {
    format!("{name}={}", utf8_percent_encode(value, RESERVED))
}

fn mac(key: &[u8], message: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(message).finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat()
}
