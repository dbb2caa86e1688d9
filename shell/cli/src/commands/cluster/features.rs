//! `vltava cluster features`: describes, upgrades and downgrades feature levels.

use clap::Args;
use serde_json::json;
use terminal::error::{CliError, nearest};
use terminal::session::{DryRun, Session, pair};
use terminal::table::Table;
use vltava_client::{Feature, FeatureChange, Text};

/// Show, upgrade or downgrade feature levels.
#[derive(Debug, Args)]
#[command(after_help = "LEVEL is the finalized level; 0 means disabled. LOWEST and HIGHEST are the range that the \
responding broker supports.

Examples:
  vltava cluster features
  vltava cluster features --upgrade transaction.version=2 --dry-run")]
pub struct Features {
    /// Upgrade a feature; may be repeated
    #[arg(long, value_name = "NAME=LEVEL", value_parser = pair, conflicts_with = "downgrade")]
    upgrade: Vec<(String, String)>,
    /// Downgrade a feature, or disable it with level 0; may be repeated
    #[arg(long, value_name = "NAME=LEVEL", value_parser = pair)]
    downgrade: Vec<(String, String)>,
    /// Downgrade even if metadata may be lost
    #[arg(long, requires = "downgrade")]
    r#unsafe: bool,
    #[command(flatten)]
    mode: DryRun,
}

impl Features {
    pub async fn run(&self, session: &Session) -> Result<(), CliError> {
        let describe = async || session.client.features().await.map_err(session.context("describing features"));
        let mut known = describe().await?;
        if !self.upgrade.is_empty() || !self.downgrade.is_empty() {
            let mut levels = Vec::new();
            for (name, level) in self.upgrade.iter().chain(&self.downgrade) {
                if !known.features.contains_key(name) {
                    let suggestion = nearest(name, known.features.keys().map(String::as_str));
                    let hint = suggestion.map_or(String::new(), |suggestion| format!(": did you mean `{suggestion}`?"));
                    return Err(CliError::missing(format!("unknown feature `{name}`{hint}")));
                }
                let why =
                    format!("{name}={level}: the level must be an integer, as `vltava cluster features` shows it");
                levels.push((Text::from(name.as_str()), level.parse().map_err(|_| CliError::usage(why))?));
            }
            let change = match (self.upgrade.is_empty(), self.r#unsafe) {
                (false, _) => FeatureChange::Upgrade,
                (true, false) => FeatureChange::SafeDowngrade,
                (true, true) => FeatureChange::UnsafeDowngrade,
            };
            let wanted = Vec::from_iter(levels.iter().map(|(name, level)| format!("{name} to {level}"))).join(", ");
            let request = session.client.update_features(levels, change, self.mode.dry_run);
            session.request("changing features", request).await?;
            if self.mode.dry_run {
                return session.report_change(self.mode, ["change", "changed"], &wanted, json!({}));
            }
            known = describe().await?;
        }
        let mut table = Table::new("feature, >level, >lowest, >highest");
        for (name, Feature { level, supported: (low, high) }) in &known.features {
            table.row(json!([name, level, low, high]));
        }
        session.show(&table, "this cluster has no features")
    }
}
