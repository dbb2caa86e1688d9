//! Controller registration (KIP-919) and unregistration.

use super::brokers::check_listener;
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::{Record, RegisterControllerRecord, UnregisterControllerRecord};
use crate::image::Image;
use crate::{Refused, capability};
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

/// Leaves the voter set as it is. A controller that is still running registers again.
pub(super) fn unregister(image: &Image, settings: &Settings, id: NodeId) -> Result<Vec<Record>, Refused> {
    image.require(capability::CONTROLLER_UNREGISTRATION)?;
    if id == settings.node_id() {
        return refuse!(INVALID_REQUEST, "Controller {id} is the active controller: stop it before unregistering it.");
    }
    if image.controller(id).is_none() {
        return refuse!(CONTROLLER_ID_NOT_REGISTERED, "Controller {id} is not registered.");
    }
    Ok(vec![Record::UnregisterController(UnregisterControllerRecord { controller_id: id.0, ..Default::default() })])
}
