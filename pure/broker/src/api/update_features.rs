//! UpdateFeatures 0 to 2 (KIP-584): finalises levels of features.
//!
//! 1 adds `validate_only` and the upgrade type, 2 has one result for all updates (KIP-1022).

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, FeatureUpdate, Reply, UpgradeType};
use types::{ErrorCode, Text};
use wire::update_features_response::UpdatableFeatureResult;
use wire::{UpdateFeaturesRequest, UpdateFeaturesResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: UpdateFeaturesRequest) -> Step {
    let mut updates = Vec::with_capacity(body.feature_updates.len());
    for update in &body.feature_updates {
        let upgrade_type = match request.version {
            0 if update.allow_downgrade => Some(UpgradeType::SafeDowngrade),
            0 => Some(UpgradeType::Upgrade),
            _ => UpgradeType::from_code(update.upgrade_type),
        };
        let Some(upgrade_type) = upgrade_type else {
            let message = "invalid upgrade type: expected 1 (upgrade), 2 (safe downgrade) or 3 (unsafe downgrade)";
            let (error_code, error_message) = (ErrorCode::INVALID_UPDATE_VERSION, Some(Text::from_static(message)));
            return request.reply(&UpdateFeaturesResponse { error_code, error_message, ..Default::default() });
        };
        let (name, level) = (update.feature.detached(), update.max_version_level);
        updates.push(FeatureUpdate { name, level, upgrade_type });
    }
    let names: Vec<Text> = updates.iter().map(|update| update.name.clone()).collect();
    let command = Command::UpdateFeatures { updates, validate_only: body.validate_only };
    Step::one(ShardOp::controller(command), move |shard, outcome| {
        let mut response = UpdateFeaturesResponse { error_message: None, ..Default::default() };
        match outcome {
            Outcome::Controller(Reply::UpdateFeatures(Ok(()))) => {
                // From version 2 on there is one result for all updates.
                if request.version < 2 {
                    let result = |feature| UpdatableFeatureResult { feature, ..Default::default() };
                    response.results = names.into_iter().map(result).collect();
                }
            }
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}
