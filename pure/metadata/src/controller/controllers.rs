//! Controller registration (KIP-919).

use crate::Refused;
use crate::api_error::refuse;
use crate::generated::{Record, RegisterControllerRecord};
use crate::image::Image;

pub(super) fn register(image: &Image, registration: &RegisterControllerRecord) -> Result<Vec<Record>, Refused> {
    if !image.supports_controller_registration() {
        return refuse!(
            UNSUPPORTED_VERSION,
            "The current MetadataVersion is too old to support controller registrations."
        );
    }
    let id = registration.controller_id;
    if id < 0 {
        return refuse!(INVALID_REGISTRATION, "Invalid controller id {id}.");
    }
    // Kafka nodes fail to replay a registration with such a listener.
    let mut listeners = registration.end_points.iter();
    if let Some(listener) = listeners.find(|listener| !super::brokers::is_security_protocol(listener.security_protocol)) {
        return refuse!(INVALID_REGISTRATION, "Listener {} has an unknown security protocol.", listener.name);
    }
    let is_retry = image.controller(types::NodeId(id)) == Some(registration);
    Ok(if is_retry { Vec::new() } else { vec![Record::RegisterController(registration.clone())] })
}
