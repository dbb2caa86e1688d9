//! BrokerRegistration 0 to 4: registers a starting broker with the controller.
//!
//! 2 has log directories (KIP-858), 3 the previous broker epoch after a clean shutdown (KIP-966). Vltava also uses that
//! field to distinguish a killed process, whose writes survive in the page cache, from a power loss, and sends 0
//! after a clean shutdown whose epoch it did not record, and -3 from an older copy of its directories.

use super::{ControllerOp, Outcome, Request, Shard, ShardOp, Step};
use crate::membership::broker_lifecycle::AFTER_KILL;
use ::metadata::controller::{LastStop, Reply};
use ::metadata::{Broker, Endpoint};
use types::{ErrorCode, NodeId, Text};
use wire::{BrokerRegistrationRequest, BrokerRegistrationResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: BrokerRegistrationRequest) -> Step {
    let reject = |error_code| BrokerRegistrationResponse { error_code, broker_epoch: -1, ..Default::default() };
    if *body.cluster_id != *shard.context.node.cluster_id {
        return request.reply(&reject(ErrorCode::INCONSISTENT_CLUSTER_ID));
    }
    // A Kafka broker in ZooKeeper mode needs a controller that sends it LeaderAndIsr requests.
    if body.is_migrating_zk_broker {
        return request.reply(&reject(ErrorCode::BROKER_ID_NOT_REGISTERED));
    }
    let broker = broker(body);
    let last_stop = last_stop(&broker);
    let shard_op = ShardOp::Controller(Box::new(ControllerOp::Register { broker, last_stop }));
    Step::one(shard_op, move |shard, outcome| {
        let (error_code, broker_epoch) = match outcome {
            Outcome::Controller(Reply::RegisterBroker(Ok(epoch))) => (ErrorCode::NONE, epoch),
            other => (other.into_failure().0, -1),
        };
        shard.context.metrics.error(request.key, error_code);
        request.reply(&BrokerRegistrationResponse { error_code, broker_epoch, ..Default::default() })
    })
}

/// How the broker claims to have stopped. The controller compares a positive epoch with the registered one.
fn last_stop(broker: &Broker) -> LastStop {
    match broker.epoch {
        1.. => LastStop::Clean,
        0 if broker.is_vltava() => LastStop::Clean,
        AFTER_KILL if broker.is_vltava() => LastStop::Killed,
        _ => LastStop::PowerLost,
    }
}

fn broker(body: BrokerRegistrationRequest) -> Broker {
    let endpoint = |listener: &wire::broker_registration_request::Listener| Endpoint {
        name: listener.name.detached(),
        host: listener.host.detached(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    };
    let feature = |feature: &wire::broker_registration_request::Feature| {
        (feature.name.detached(), feature.min_supported_version, feature.max_supported_version)
    };
    Broker {
        id: NodeId(body.broker_id),
        epoch: body.previous_broker_epoch,
        incarnation: body.incarnation_id,
        endpoints: body.listeners.iter().map(endpoint).collect(),
        features: body.features.iter().map(feature).collect(),
        rack: body.rack.as_ref().map(Text::detached),
        fenced: true,
        in_controlled_shutdown: false,
        directories: body.log_dirs,
        cordoned_directories: Vec::new(),
    }
}
