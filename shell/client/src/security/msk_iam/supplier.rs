//! Signs a token for each authentication, with the AWS credentials of the process.

use super::signature::Signer;
use crate::Token;
use crate::panics::lock;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider};
use std::sync::Mutex;
use std::time::Duration;

pub const ADVICE: &str =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the process a web identity, container or instance role";
const USER_AGENT: &str = "vltava";
/// Below the connection setup timeout, which would hide the cause.
const RETRY_TIME: Duration = Duration::from_secs(3);

/// It caches temporary credentials for all connections, until five minutes before they expire.
static PROVIDER: Mutex<Option<AwsCredentialProvider>> = Mutex::new(None);

pub async fn token(region: String) -> Result<Token, String> {
    let failed = |why: String| format!("cannot get AWS credentials: {why}; {ADVICE}");
    let provider = provider(&region).map_err(failed)?;
    let credential = provider.get_credential().await.map_err(|error| failed(cause(&error)))?;
    Ok(Signer { credential: &credential, region: &region, user_agent: USER_AGENT }.token(jiff::Timestamp::now()).into())
}

fn provider(region: &str) -> Result<AwsCredentialProvider, String> {
    let mut shared = lock(&PROVIDER);
    if let Some(provider) = &*shared {
        return Ok(provider.clone());
    }
    let builder = AmazonS3Builder::from_env();
    // The chain would continue with the machine's role, which is another principal.
    let has_profile = std::env::var_os("AWS_PROFILE").is_some_and(|name| !name.is_empty());
    if has_profile && builder.get_config_value(&AmazonS3ConfigKey::AccessKeyId).is_none() {
        return Err("AWS_PROFILE is not supported".to_owned());
    }
    let sts_region = builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| region.to_owned());
    // The library exposes its provider chain only through a store, which sends no request of its own.
    let store = builder
        .with_bucket_name("unused")
        .with_s3_express(false)
        .with_region(sts_region)
        .with_retry(RetryConfig { max_retries: 2, retry_timeout: RETRY_TIME, ..RetryConfig::default() })
        .build();
    Ok(shared.insert(store.map_err(|error| cause(&error))?.credentials().clone()).clone())
}

/// Without the library's prefix, which names S3.
fn cause(error: &object_store::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
