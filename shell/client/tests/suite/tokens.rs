//! Tests token suppliers, SASL extensions and MSK IAM against a scripted broker.

use crate::fake;
use crate::harness::run;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use types::ErrorCode as Code;
use vltava_client::{AdminConfig, Client, Error, Token};
use wire::{Request, SaslAuthenticateResponse, SaslHandshakeResponse};

/// Returns the address of a broker that accepts any token, and the SASL messages that it receives.
async fn broker() -> (String, mpsc::Receiver<String>) {
    let (sender, messages) = mpsc::channel();
    let address = fake::broker(move |address, request| match request {
        Request::SaslHandshake(_) => {
            Some(SaslHandshakeResponse { mechanisms: vec!["OAUTHBEARER".into()], ..Default::default() }.into())
        }
        Request::SaslAuthenticate(request) => {
            let _ = sender.send(String::from_utf8_lossy(&request.auth_bytes).into_owned());
            Some(SaslAuthenticateResponse::default().into())
        }
        Request::Metadata(_) => Some(fake::metadata(address, &[("rivers", Code::NONE)])),
        other => panic!("unexpected request: {other:?}"),
    });
    (address.await, messages)
}

#[test]
fn a_panicking_supplier_fails_authentication_and_is_called_again() {
    run(async {
        let (address, messages) = broker().await;
        let is_fixed = Arc::new(AtomicBool::new(false));
        let works = is_fixed.clone();
        let config = AdminConfig::from_librdkafka([
            ("bootstrap.servers", address.as_str()),
            ("security.protocol", "sasl_plaintext"),
            ("sasl.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.extensions", "cluster=a, pool=b"),
        ])?;
        let config = config.token_supplier(move || {
            assert!(works.load(Ordering::SeqCst), "the application has a bug");
            async { Ok(Token::from("t".to_owned())) }
        })?;
        let error = Client::new(config.clone()).await.expect_err("there is no token");
        assert!(matches!(&error, Error::Authentication(why) if why.contains("supplier panicked")), "{error:?}");
        is_fixed.store(true, Ordering::SeqCst);
        Client::new(config).await?.topic("rivers").await?;
        assert_eq!(messages.try_recv().as_deref(), Ok("n,,\x01auth=Bearer t\x01cluster=a\x01pool=b\x01\x01"));
        Ok(())
    });
}

#[cfg(not(feature = "msk-iam"))]
#[test]
fn msk_iam_names_its_feature() {
    let config = AdminConfig::from_text("sasl.mechanism=AWS_MSK_IAM");
    assert!(config.is_err_and(|error| error.to_string().contains("enable the `msk-iam` feature")));
}

/// It runs in a child process with only static keys in its environment, so no other credentials are looked up.
#[cfg(feature = "msk-iam")]
#[test]
fn msk_iam_signs_with_the_keys_of_the_environment() {
    use base64ct::{Base64UrlUnpadded, Encoding};
    use vltava_client::{Producer, ProducerConfig};

    const KEY: &str = "AKIDVLTAVATEST";
    if std::env::var("AWS_ACCESS_KEY_ID").as_deref() != Ok(KEY) {
        let output = std::process::Command::new(std::env::current_exe().expect("it runs"))
            .args(["--exact", "tokens::msk_iam_signs_with_the_keys_of_the_environment"])
            .env_clear()
            .envs([("AWS_ACCESS_KEY_ID", KEY), ("AWS_SECRET_ACCESS_KEY", "secret"), ("AWS_REGION", "eu-west-1")])
            .output()
            .expect("it starts");
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
        return;
    }
    run(async {
        let (address, messages) = broker().await;
        let producer = Producer::new(ProducerConfig::from_map([
            ("bootstrap.servers", address.as_str()),
            ("enable.idempotence", "false"),
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "AWS_MSK_IAM"),
            ("sasl.jaas.config", "software.amazon.msk.auth.iam.IAMLoginModule required;"),
            ("sasl.client.callback.handler.class", "software.amazon.msk.auth.iam.IAMClientCallbackHandler"),
        ])?)?;
        producer.partitions_for("rivers").await?;
        let message = messages.try_recv().expect("it has authenticated");
        let (_, token) = message.trim_end_matches('\x01').split_once("Bearer ").expect("it has a token");
        let url = String::from_utf8(Base64UrlUnpadded::decode_vec(token).expect("it is base64")).expect("it is text");
        assert!(url.starts_with("https://kafka.eu-west-1.amazonaws.com/?") && url.contains(KEY), "{url}");
        Ok(())
    });
}
