//! Amazon MSK's IAM authentication.
//!
//! MSK accepts an IAM signature as an OAUTHBEARER token, so both of AWS's files are translated to that mechanism.
//!
//! Those files have `sasl.mechanism=AWS_MSK_IAM` with `IAMLoginModule`, or `OAUTHBEARER` with
//! `IAMOAuthBearerLoginCallbackHandler`. Apart from the user agent, tokens equal those of
//! `aws-msk-iam-sasl-signer-python` 1.0.2 for static keys and a fixed time.

mod signature;
mod supplier;
#[cfg(test)]
mod tests;

use super::jaas::Jaas;
use super::login_handlers::{IAM_TOKEN_HANDLER, LOGIN_HANDLER, MECHANISM, Properties, value};
use super::{IsolatedSupplier, Source};

const JAAS: &str = "sasl.jaas.config";
const CLIENT_HANDLER: &str = "sasl.client.callback.handler.class";
const IAM_MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const IAM_HANDLER: &str = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";

pub fn source(bootstrap: &[(String, u16)]) -> Result<Source, String> {
    let region = region(bootstrap, |name| std::env::var(name).ok())?;
    Ok(Source::Supplier(IsolatedSupplier::new(move || supplier::token(region.clone()))))
}

pub fn translate(mut properties: Properties) -> Result<Properties, String> {
    if let Some((name, _)) = properties.iter().find(|(name, _)| name.starts_with("sasl.oauthbearer.")) {
        let name = if crate::sources::is_setting_name(name) { name } else { "sasl.oauthbearer.*" };
        return Err(format!("{name} does not apply to IAM authentication: remove it"));
    }
    match value(&properties, JAAS) {
        Some(text) => check_login_module(text).map_err(|why| format!("{JAAS}: {why}"))?,
        None if value(&properties, "sasl.jaas.file").is_some() => {
            return Err(format!("IAM authentication reads no JAAS file: set {JAAS}={IAM_MODULE} required;"));
        }
        None => {}
    }
    properties.retain(|(name, value)| match name.as_str() {
        MECHANISM | JAAS | "sasl.jaas.file" => false,
        LOGIN_HANDLER | CLIENT_HANDLER => ![IAM_HANDLER, IAM_TOKEN_HANDLER].contains(&value.trim()),
        _ => true,
    });
    properties.push((MECHANISM.to_owned(), "OAUTHBEARER".to_owned()));
    Ok(properties)
}

/// Ignoring an option such as `awsRoleArn` would authenticate as another principal.
fn check_login_module(text: &str) -> Result<(), String> {
    let jaas = Jaas::parse(text, IAM_MODULE)?;
    if !["IAMLoginModule", "OAuthBearerLoginModule"].contains(&jaas.module.as_str()) {
        return Err("IAM authentication requires IAMLoginModule or OAuthBearerLoginModule".to_owned());
    }
    // Another name may be the tail of a misquoted secret.
    let is_shown = |name: &str| name.starts_with("aws") && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    let names = Vec::from_iter(jaas.options.keys().map(|name| if is_shown(name) { name } else { "an unknown option" }));
    if names.is_empty() {
        return Ok(());
    }
    Err(format!("not supported: {}; remove the options, and {}", names.join(", "), supplier::ADVICE))
}

/// The host name comes first, because the source may be in another region than this process.
fn region(bootstrap: &[(String, u16)], variable: impl Fn(&str) -> Option<String>) -> Result<String, String> {
    let of_hosts = bootstrap.iter().filter_map(|(host, _)| region_of(host));
    let of_environment = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().filter_map(variable);
    let missing = "IAM authentication needs the cluster's region, and no bootstrap server has an Amazon MSK host name: \
                   set AWS_REGION";
    of_hosts.chain(of_environment).find(|region| !region.is_empty()).ok_or_else(|| missing.to_owned())
}

fn region_of(host: &str) -> Option<String> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let rest = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"].iter().find_map(|end| host.strip_suffix(end))?;
    let mut labels = rest.rsplit('.');
    let (region, service) = (labels.next()?, labels.next()?);
    service.starts_with("kafka").then(|| region.to_owned())
}
