//! Checks a reversed link before it makes this cluster's topics read-only.

use super::Check;
use crate::groups::{self, Group};
use crate::peer::EARLIEST;
use crate::status::summary;
use crate::supervisor::reversal;
use crate::{Name, Patterns, Result, Spec};
use futures_util::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, Text};

impl Check {
    /// `adopted` are the selected topics that both clusters have.
    pub(super) async fn reversal(&mut self, adopted: &[Text]) -> Result<()> {
        if self.spec.keeps_history() {
            let message =
                "topics that have a longer retention here than the link's keep it: lower it with `vltava topic alter`";
            self.report.warning("topics", None, message);
        }
        if adopted.is_empty() {
            return Ok(());
        }
        let (image, mut diverged) = (self.host.image(), BTreeMap::new());
        for (name, result) in reversal::check(&self.source, &self.local, &self.spec, adopted).await? {
            match result.map(|it| it.divergence.zip(Some(it.groups))) {
                Ok(None) => {}
                Ok(Some((why, [groups, excluded]))) => {
                    let message = format!("{why}: save and remove those records with --set-aside DIR, or exclude it");
                    self.report.problem("divergence", Some(&name), message);
                    diverged.insert(name, [Patterns::new(groups)?, Patterns::new(excluded)?]);
                }
                Err(error) => self.report.problem("topics", Some(&name), error.message),
            }
        }
        for topic in image.topics().filter(|it| self.spec.selects_topic(&it.name) && image.mirror_of(it.id).is_none()) {
            if !self.topology.topics.contains_key(&topic.name) {
                self.report.warning("topics", Some(&topic.name), "only this cluster has it, so it gets no second copy");
            }
        }
        if diverged.is_empty() { Ok(()) } else { self.rewound_groups(&diverged).await }
    }

    /// A failback moves the link's groups to the start of these topics, and only the source's offsets move them on.
    async fn rewound_groups(&mut self, diverged: &BTreeMap<Text, [Patterns; 2]>) -> Result<()> {
        let here = self.local.local_groups(&Spec::new(self.spec.source.clone())).await?;
        let there = self.source.list_groups(self.topology.brokers.iter().copied().collect(), &self.spec).await?;
        let kept = diverged.keys().filter(|_| self.spec.keeps_history());
        let routes = Vec::from_iter(kept.flat_map(|it| self.topology.routes(it)));
        let starts = routes.iter().zip(self.source.list_offsets(&routes, EARLIEST, false).await);
        let starts = starts.map(|((name, _), start)| Ok((name, start?))).collect::<Result<BTreeMap<_, _>>>()?;
        let inspect = async |group: Group| {
            let mut positions = self.local.positions(&group, None).await?;
            positions.retain(|(topic, _), _| diverged.contains_key(topic));
            let is_active = !positions.is_empty() && self.local.has_members(&group).await?
                || self.local.is_reading(&group, &|topic| diverged.contains_key(topic)).await?;
            if let Some(copy) = there.get(&group.id).filter(|_| !positions.is_empty()) {
                let theirs = self.source.positions(copy, None).await?;
                let copied = BTreeSet::from_iter(theirs.keys().map(|(topic, _)| topic));
                // The source's retention has moved it, rather than a consumer.
                let was_overtaken = |name: &Name, here: Offset| {
                    starts
                        .get(name)
                        .is_some_and(|start| here < *start && theirs.get(name).is_none_or(|it| it.offset <= *start))
                };
                // Otherwise the source's group only has the same name.
                let was_selected = |topic: &Text| groups::is_selected_by(diverged[topic].each_ref(), &group.id);
                positions.retain(|name @ (topic, _), here| {
                    !copied.contains(topic) || !was_selected(topic) || was_overtaken(name, here.offset)
                });
            }
            let is_lost = !positions.is_empty() && groups::is_selected(&self.spec, &group.id);
            Ok([is_active, is_lost].map(|holds| holds.then(|| format!("{:?}", group.id))))
        };
        let found = groups::each(here.into_values().map(|group| inspect(group).boxed_local())).await?;
        let messages = [
            "these groups have members here; stop them, and wait for their session timeout",
            "these groups would lose offsets that only this cluster has; keep them with --exclude-groups, or delete them here",
        ];
        for (index, message) in messages.into_iter().enumerate() {
            let ids = Vec::from_iter(found.iter().filter_map(|it| it[index].clone()));
            if !ids.is_empty() {
                self.report.problem("groups", None, format!("{message}: {}", summary(&ids)));
            }
        }
        Ok(())
    }
}
