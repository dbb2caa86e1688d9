//! Errors, with the codes of Confluent's registry.

use crate::subject::Subject;
use axum::http::{Response, StatusCode, header};
use serde_json::json;
use std::fmt::Display;
use vltava_client::Bytes;

pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// A message may quote a schema.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

pub const FORBIDDEN: u32 = 40301;
pub const NOT_FOUND: u32 = 404;
pub const SUBJECT_NOT_FOUND: u32 = 40401;
pub const VERSION_NOT_FOUND: u32 = 40402;
pub const SCHEMA_NOT_FOUND: u32 = 40403;
pub const SUBJECT_SOFT_DELETED: u32 = 40404;
pub const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
pub const VERSION_SOFT_DELETED: u32 = 40406;
pub const VERSION_NOT_SOFT_DELETED: u32 = 40407;
pub const CONFIG_NOT_FOUND: u32 = 40408;
pub const MODE_NOT_FOUND: u32 = 40409;
pub const ASSOCIATION_NOT_FOUND: u32 = 40410;
/// Recent versions of Confluent's registry send 40901, but franz-go recognizes only the earlier code.
pub const INCOMPATIBLE: u32 = 409;
pub const INVALID_REQUEST: u32 = 422;
pub const INVALID_SCHEMA: u32 = 42201;
pub const INVALID_VERSION: u32 = 42202;
pub const INVALID_LEVEL: u32 = 42203;
pub const INVALID_MODE: u32 = 42204;
pub const NOT_PERMITTED: u32 = 42205;
pub const REFERENCED: u32 = 42206;
pub const INVALID_SUBJECT: u32 = 42208;
pub const TOO_LARGE: u32 = 42209;
pub const INVALID_RULE_SET: u32 = 42210;
pub const CONTEXT_NOT_EMPTY: u32 = 42211;
pub const STORE_ERROR: u32 = 50001;

#[derive(Clone, Debug)]
pub struct ApiError {
    /// Its first three digits are the HTTP status.
    pub code: u32,
    pub message: String,
}

impl ApiError {
    pub fn new(code: u32, message: impl Display) -> ApiError {
        ApiError { code, message: message.to_string() }
    }

    pub fn not_permitted(message: impl Display) -> ApiError {
        ApiError::new(NOT_PERMITTED, message)
    }

    pub fn unsupported(what: impl Display) -> ApiError {
        ApiError::not_permitted(format!("{what} is not supported"))
    }

    pub fn no_subject(subject: &Subject) -> ApiError {
        ApiError::new(SUBJECT_NOT_FOUND, format!("Subject '{subject}' not found."))
    }

    pub fn invalid_schema(why: impl Display) -> ApiError {
        ApiError::new(INVALID_SCHEMA, format!("Invalid schema: {why}"))
    }

    pub fn response(&self) -> Response<Bytes> {
        let status = if self.code > 999 { self.code / 100 } else { self.code };
        error_response(u16::try_from(status).unwrap_or(500), self.code, &self.message)
    }
}

#[must_use]
pub fn error_response(status: u16, error_code: u32, message: &str) -> Response<Bytes> {
    let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
    let mut response = response(json!({ "error_code": error_code, "message": message }).to_string());
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response
}

pub fn response(body: String) -> Response<Bytes> {
    let response = Response::builder().header(header::CONTENT_TYPE, MEDIA_TYPE);
    response.header(header::X_CONTENT_TYPE_OPTIONS, "nosniff").body(body.into()).expect("the headers are valid")
}
