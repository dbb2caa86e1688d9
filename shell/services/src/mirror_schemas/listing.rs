//! Lists the source's versions, or finds with a few requests that the last listing is still current.
//!
//! With fewer than 100 versions, each check is a complete listing of up to six requests. A larger registry takes two
//! requests, plus one for each context. A complete listing, in pages of 500, then follows a change and every five
//! minutes. A source without `GET /schemas` takes three requests for each subject.
//!
//! A new version of a known id can wait for the next complete listing, if the source permanently deletes another
//! version at the same time.

use super::source::{Source, concurrently, encoded};
use registry::import::{Destination, SourceVersion};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

const ALL: &str = "/schemas?subjectPrefix=%3A*%3A&deleted=true";
const LIVE: &str = "/schemas?subjectPrefix=%3A*%3A&deleted=false";
/// A smaller registry is listed on every call.
const PROBED_VERSIONS_MIN: usize = 100;
/// A probe misses a permanent deletion that coincides with a new version of a known id.
const AGE_MAX: Duration = Duration::from_secs(300);

/// A subject and a version number.
type Key = (String, i32);
/// The highest id of each context.
type HighestIds = BTreeMap<String, i64>;

#[derive(Default)]
pub struct Listing {
    pub versions: BTreeMap<Key, SourceVersion>,
    /// Set if `/schemas` had every subject, so that it can be probed.
    listed_at: Option<Instant>,
    /// Read before the versions.
    highest_ids: Option<HighestIds>,
}

impl Listing {
    pub fn subjects(&self) -> BTreeSet<&str> {
        self.versions.keys().map(|(subject, _)| subject.as_str()).collect()
    }

    pub async fn refresh(&mut self, source: &Source, destination: &Destination) -> Result<(), String> {
        let mut highest_ids = None;
        if let Some(listed_at) = self.listed_at.filter(|_| self.versions.len() >= PROBED_VERSIONS_MIN) {
            let live = self.versions.values().filter(|it| it.is_deleted != Some(true)).count();
            let may_be_current = destination.promotion.is_none()
                && listed_at.elapsed() < AGE_MAX
                && has_length(source, ALL, self.versions.len()).await?
                && has_length(source, LIVE, live).await?;
            highest_ids = self.read_highest_ids(source).await;
            if may_be_current && highest_ids.is_some() && highest_ids == self.highest_ids {
                return Ok(());
            }
        }
        *self = Listing { highest_ids, ..self.read(source, destination).await? };
        Ok(())
    }

    /// `None` if the registry does not tell. The listing that follows reports any lasting error.
    async fn read_highest_ids(&self, source: &Source) -> Option<HighestIds> {
        let mut ids = HighestIds::new();
        for (context, known) in BTreeMap::from_iter(self.versions.values().map(|it| (it.context(), it))) {
            let path = format!("/schemas/ids/{}?fetchMaxId=true&subject={}", known.id(), encoded(known.subject()));
            ids.insert(context.to_owned(), source.get::<Value>(&path).await.ok()??["maxId"].as_i64()?);
        }
        Some(ids)
    }

    async fn read(&self, source: &Source, destination: &Destination) -> Result<Listing, String> {
        let subjects = source.list("/subjects?deleted=true", parse::<String>).await?;
        let subjects =
            subjects.ok_or_else(|| format!("{} has no /subjects: check the registry's URL", source.name()))?;
        let mut listing = Listing { versions: read_all(source, destination).await?, ..Listing::default() };
        let listed = listing.subjects();
        // Some registries lack `/schemas`, or its wildcard for contexts.
        let missing = subjects.iter().filter(|subject| !listed.contains(subject.as_str()));
        let found = concurrently(missing.map(|subject| self.read_subject(source, destination, subject))).await?;
        listing.listed_at = found.is_empty().then(Instant::now);
        listing.versions.extend(found.into_iter().flatten().map(|version| (key(&version), version)));
        Ok(listing)
    }

    async fn read_subject(
        &self,
        source: &Source,
        destination: &Destination,
        subject: &str,
    ) -> Result<Vec<SourceVersion>, String> {
        let path = format!("/subjects/{}/versions", encoded(subject));
        let all: BTreeSet<i32> = source.get(&format!("{path}?deleted=true")).await?.unwrap_or_default();
        let live: BTreeSet<i32> = source.get(&path).await?.unwrap_or_default();
        // A subject that was deleted and created again repeats its numbers, so one known version is read again.
        let (mut versions, mut is_same_subject) = (Vec::new(), false);
        for number in all.into_iter().rev() {
            let known = self.versions.get(&(subject.to_owned(), number));
            let mut version = match known.filter(|_| is_same_subject) {
                Some(known) => destination.share(known.clone())?,
                None => match source.get::<Box<RawValue>>(&format!("{path}/{number}?deleted=true")).await? {
                    Some(entry) => destination.share(SourceVersion::parse(entry.get())?)?,
                    None if live.contains(&number) => {
                        return Err(format!(
                            "the source lists version {number} of '{subject}', but does not return it"
                        ));
                    }
                    None => continue,
                },
            };
            is_same_subject = known.is_some_and(|known| known.id() == version.id());
            version.is_deleted = Some(!live.contains(&number));
            versions.push(version);
        }
        Ok(versions)
    }
}

async fn read_all(source: &Source, destination: &Destination) -> Result<BTreeMap<Key, SourceVersion>, String> {
    let mut versions = BTreeMap::new();
    let add = |entry: &str| {
        let version = SourceVersion::parse(entry)?;
        let key = key(&version);
        if !versions.contains_key(&key) {
            versions.insert(key.clone(), destination.share(version)?);
        }
        Ok(key)
    };
    if source.list(ALL, add).await?.is_none() {
        return Ok(BTreeMap::new());
    }
    if versions.values().any(|version| version.is_deleted.is_none()) {
        let live = source.list(LIVE, |entry| Ok(key(&SourceVersion::parse(entry)?))).await?;
        let Some(live) = live else { return Ok(BTreeMap::new()) };
        versions.iter_mut().for_each(|(key, version)| version.is_deleted = Some(!live.contains(key)));
    }
    Ok(versions)
}

async fn has_length(source: &Source, path: &str, length: usize) -> Result<bool, String> {
    let tail = source.get::<Vec<IgnoredAny>>(&format!("{path}&offset={}&limit=2", length.saturating_sub(1))).await?;
    Ok(tail.is_some_and(|tail| tail.len() == length.min(1)))
}

fn key(version: &SourceVersion) -> Key {
    (version.subject().to_owned(), version.number())
}

fn parse<T: DeserializeOwned>(entry: &str) -> Result<T, String> {
    serde_json::from_str(entry).map_err(|error| format!("the source's registry lists an invalid entry: {error}"))
}
