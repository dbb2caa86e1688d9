//! TLS, OAuth token validation and the audit log. SASL and authorization are in `broker`.

pub(crate) mod audit;
pub(crate) mod downgrade;
pub(crate) mod exposure;
pub(crate) mod oauth;
pub(crate) mod tls;
