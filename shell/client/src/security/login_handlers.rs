//! Recognizes the Java login handlers in the client files that managed services publish.

pub const MECHANISM: &str = "sasl.mechanism";
pub const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";
pub const IAM_TOKEN_HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
/// They request tokens from `sasl.oauthbearer.token.endpoint.url`, as this client does.
const KAFKA_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
];

pub type Properties = Vec<(String, String)>;

/// Whether the properties ask for Amazon MSK's IAM authentication.
#[must_use]
pub fn selects_msk_iam(properties: &[(String, String)]) -> bool {
    let is_mechanism = |name| value(properties, MECHANISM).is_some_and(|it| it.eq_ignore_ascii_case(name));
    is_mechanism("AWS_MSK_IAM")
        || is_mechanism("OAUTHBEARER") && value(properties, LOGIN_HANDLER) == Some(IAM_TOKEN_HANDLER)
}

/// Removes the handlers whose work this client does itself.
pub fn translate(mut properties: Properties) -> Result<Properties, String> {
    if selects_msk_iam(&properties) {
        return super::msk_iam::translate(properties);
    }
    if value(&properties, "sasl.oauthbearer.token.endpoint.url").is_some() {
        properties.retain(|(name, class)| name != LOGIN_HANDLER || !KAFKA_HANDLERS.contains(&class.trim()));
    }
    Ok(properties)
}

pub fn value<'a>(properties: &'a [(String, String)], name: &str) -> Option<&'a str> {
    properties.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.trim())
}
