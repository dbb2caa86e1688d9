//! Controller registration (KIP-919).

use super::brokers::check_listener;
use crate::Refused;
use crate::api_error::refuse;
use crate::generated::{Record, RegisterControllerRecord};
use crate::image::Image;
use types::NodeId;

pub(super) fn register(image: &Image, registration: &RegisterControllerRecord) -> Result<Vec<Record>, Refused> {
    if !image.supports_controller_registration() {
        return refuse!(UNSUPPORTED_VERSION, "Controller registration requires metadata.version 3.7-IV0 or higher.");
    }
    let id = registration.controller_id;
    if id < 0 {
        return refuse!(INVALID_REGISTRATION, "Invalid controller id {id}.");
    }
    for listener in &registration.end_points {
        check_listener(&listener.name, listener.security_protocol)?;
    }
    let is_retry = image.controller(NodeId(id)) == Some(registration);
    Ok(if is_retry { Vec::new() } else { vec![Record::RegisterController(registration.clone())] })
}
