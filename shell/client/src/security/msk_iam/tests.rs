//! No test requests a token from the supplier, whose credentials would be the machine's.

use super::signature::Signer;
use super::*;
use crate::AdminConfig;
use object_store::aws::AwsCredential;

const MSK: &str = "bootstrap.servers=b-1.demo.abc123.c2.kafka.eu-west-1.amazonaws.com:9098
    security.protocol=SASL_SSL";
const IAM: &str = "sasl.mechanism=AWS_MSK_IAM
    sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
    sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler";
const IAM_OAUTH: &str = "sasl.mechanism=OAUTHBEARER
    sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
    sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler
    sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
const CONFLUENT: &str = "bootstrap.servers=broker.example:9092
    security.protocol=SASL_SSL
    client.dns.lookup=use_all_dns_ips";
const PLAIN: &str = "sasl.mechanism=PLAIN
    sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username='key' password='a+b/c';";
const OAUTH: &str = "sasl.mechanism=OAUTHBEARER
    sasl.oauthbearer.token.endpoint.url=https://issuer.example/token
    sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler
    sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId='id' \
    scope='kafka' clientSecret='secret' extension_logicalCluster='lkc-1' extension_identityPoolId='pool-1';";

fn read(parts: &[&str]) -> Result<AdminConfig, String> {
    let pairs = parts.iter().flat_map(|part| part.lines()).filter_map(|line| line.trim().split_once('='));
    AdminConfig::from_map(pairs).map_err(|error| error.to_string())
}

#[test]
fn published_files_are_accepted() {
    for (file, mechanism) in [
        ([MSK, IAM], "OAuthBearer"),
        ([MSK, IAM_OAUTH], "OAuthBearer"),
        ([CONFLUENT, PLAIN], "Plain"),
        ([CONFLUENT, OAUTH], "OAuthBearer"),
    ] {
        let config = format!("{:?}", read(&file).expect("it is valid"));
        assert!(config.contains(&format!("mechanism: {mechanism}")), "{config}");
    }
}

#[test]
fn typed_options_supply_the_region() {
    let typed = AdminConfig::from(read(&[MSK, IAM]).expect("it is valid").options);
    let secured = typed.secured([("security.protocol", "SASL_SSL"), ("sasl.mechanism", "AWS_MSK_IAM")]);
    secured.and_then(|config| config.ready()).expect("it has a token source");
}

#[test]
fn unsupported_options_are_named_without_their_values() {
    for (line, expected) in [
        ("sasl.jaas.config=IAMLoginModule required awsRoleArn=\"hidden\";", "not supported: awsRoleArn;"),
        ("sasl.jaas.config=IAMLoginModule required awsProfileName=\"hidden\";", "not supported: awsProfileName;"),
        ("sasl.jaas.config=IAMLoginModule required hidden=\"x\";", "an unknown option"),
        ("sasl.jaas.config=PlainLoginModule required password=\"hidden\";", "requires IAMLoginModule"),
        ("sasl.client.callback.handler.class=example.Custom", "Java classes cannot be loaded"),
        ("sasl.oauthbearer.scope=hidden", "sasl.oauthbearer.scope does not apply"),
    ] {
        for file in [IAM, IAM_OAUTH] {
            let error = read(&[MSK, file, line]).expect_err(line);
            assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
        }
    }
}

#[test]
fn the_host_name_decides_the_region_before_the_environment() {
    for (host, expected) in [
        ("b-1.demo.abc123.c2.kafka.eu-west-1.amazonaws.com", "eu-west-1"),
        ("boot-abc.c1.kafka-serverless.US-EAST-2.amazonaws.com.", "us-east-2"),
        ("b-2.demo.abc123.c2.kafka.cn-north-1.amazonaws.com.cn", "cn-north-1"),
        ("balancer.us-east-1.elb.amazonaws.com", "AWS_REGION"),
        ("kafka.internal.example", "AWS_REGION"),
    ] {
        assert_eq!(region(&[(host.to_owned(), 9098)], |name| Some(name.to_owned())).as_deref(), Ok(expected));
    }
    assert!(region(&[], |_| None).is_err_and(|error| error.ends_with("set AWS_REGION")));
}

/// The expected tokens are the output of `generate_auth_token_from_credentials_provider` in
/// `aws-msk-iam-sasl-signer-python` 1.0.2, with botocore's clock fixed.
#[test]
fn tokens_equal_those_of_the_aws_signer() {
    let token = |region, session: Option<&str>| {
        let (key_id, secret_key) = ("AKIDEXAMPLE".to_owned(), "example/secret+key".to_owned());
        let credential = &AwsCredential { key_id, secret_key, token: session.map(str::to_owned) };
        let signer = Signer { credential, region, user_agent: "aws-msk-iam-sasl-signer-python/1.0.2" };
        signer.token("2026-03-04T05:06:07.9Z".parse().expect("it is a time"))
    };
    assert_eq!(
        token("us-east-1", None),
        "aHR0cHM6Ly9rYWZrYS51cy1lYXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZWN0JlgtQW16LUFsZ29y\
         aXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJREVYQU1QTEUlMkYyMDI2MDMwNCUyRnVzLWVhc3QtMSUyRmthZmth\
         LWNsdXN0ZXIlMkZhd3M0X3JlcXVlc3QmWC1BbXotRGF0ZT0yMDI2MDMwNFQwNTA2MDdaJlgtQW16LUV4cGlyZXM9OTAwJlgtQW16LVNpZ25l\
         ZEhlYWRlcnM9aG9zdCZYLUFtei1TaWduYXR1cmU9YmZjYmFmOTU4YzM4Y2Y4OTA5MGZhNDg5NmM5YjJmYmIxYmM0ZmZkMDVmZDgwY2MyYzg4\
         YjVjMGMwNmU0OTNhNiZVc2VyLUFnZW50PWF3cy1tc2staWFtLXNhc2wtc2lnbmVyLXB5dGhvbiUyRjEuMC4y"
    );
    assert_eq!(
        token("eu-central-1", Some("session/token+with=a ~b_c.d-e*")),
        "aHR0cHM6Ly9rYWZrYS5ldS1jZW50cmFsLTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZWN0JlgtQW16LUFs\
         Z29yaXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJREVYQU1QTEUlMkYyMDI2MDMwNCUyRmV1LWNlbnRyYWwtMSUy\
         RmthZmthLWNsdXN0ZXIlMkZhd3M0X3JlcXVlc3QmWC1BbXotRGF0ZT0yMDI2MDMwNFQwNTA2MDdaJlgtQW16LUV4cGlyZXM9OTAwJlgtQW16\
         LVNpZ25lZEhlYWRlcnM9aG9zdCZYLUFtei1TZWN1cml0eS1Ub2tlbj1zZXNzaW9uJTJGdG9rZW4lMkJ3aXRoJTNEYSUyMH5iX2MuZC1lJTJB\
         JlgtQW16LVNpZ25hdHVyZT1lNDgwNDM2MzkzNDNiMzQ5OTc5ZGNiMDEwNzZiYTNiYzgyNmNlYzJmMTAzMTcwZWIyY2JjNzRkZDQ1NmFhMWQ1\
         JlVzZXItQWdlbnQ9YXdzLW1zay1pYW0tc2FzbC1zaWduZXItcHl0aG9uJTJGMS4wLjI"
    );
}
