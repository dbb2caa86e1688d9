//! Explains why the controller rejected this broker's registration. The response has only an error code.

use crate::context::Context;
use crate::interface::{Level, Output};
use crate::membership::Membership;
use metadata::Refused;
use metadata::feature_support::{Unsupported, unsupported_feature};
use types::ErrorCode;

impl Membership {
    /// Stops a starting broker if the cause is certain and permanent, so that its clients fail over instead of waiting.
    pub(super) fn report_rejection(&self, context: &mut Context, refused: &Refused) {
        let image = self.controller_host.as_ref().map(|controller_host| controller_host.image());
        let unsupported =
            image.and_then(|image| image.features().find_map(|(name, level)| unsupported_feature(name, level)));
        let (code, id) = (refused.code, context.node.id);
        let cause = match (code, unsupported) {
            (ErrorCode::UNSUPPORTED_VERSION, Some(Unsupported { problem, fix })) if !self.image_known => {
                let reason = format!("the controller rejected this broker: {problem}: {fix}");
                return context.out.push(Output::Fatal { reason });
            }
            _ if !refused.message.is_empty() => refused.message.to_string(),
            (ErrorCode::UNSUPPORTED_VERSION, _) => {
                "a node runs an older release, which the controller's log names, or the cluster has a feature level that this \
                 release does not support, which `vltava migrate check` names".to_owned()
            }
            (ErrorCode::DUPLICATE_BROKER_REGISTRATION, _) => format!(
                "the previous session of broker {id} has not expired yet, which takes up to broker.session.timeout.ms. If this \
                 persists, another process has the same node.id"
            ),
            (ErrorCode::INCONSISTENT_CLUSTER_ID, _) => {
                format!("the controller belongs to another cluster than {}; check the controller addresses", context.node.cluster_id)
            }
            (ErrorCode::CLUSTER_AUTHORIZATION_FAILED, _) => {
                "this node's principal needs ClusterAction on the cluster, or an entry in the controllers' super.users".to_owned()
            }
            (ErrorCode::INVALID_REGISTRATION, _) => {
                "its listeners or log directory ids conflict with the cluster's; the controller's log has the details".to_owned()
            }
            _ => "the controller's log has the details".to_owned(),
        };
        context.log(Level::Warn, format!("broker registration failed, retrying: {code}: {cause}"));
    }
}
