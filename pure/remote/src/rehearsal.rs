//! The cluster id of a rehearsal: a cluster that was restored read-only, possibly beside its source.
//!
//! It differs from the source's, so each cluster rejects the other's votes, metadata fetches and registrations. It contains the
//! source's, so a node finds the objects before it has any metadata.

use types::Uuid;

const SEPARATOR: &str = "-rehearsal-";

#[must_use]
pub fn cluster_id(source: &str, unique: Uuid) -> String {
    format!("{source}{SEPARATOR}{unique}")
}

/// The id of the source, if this is the id of a rehearsal.
#[must_use]
pub fn source(cluster_id: &str) -> Option<&str> {
    let (source, unique) = cluster_id.rsplit_once(SEPARATOR)?;
    Uuid::parse(unique).map(|_| source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_generated_id_has_a_source() {
        for seed in 0..100 {
            let unique = Uuid::random(&mut types::Rng::new(seed));
            for id in ["", "my-rehearsal-cluster", "a-rehearsal-", &unique.to_string()] {
                assert_eq!((source(id), source(&cluster_id(id, unique))), (None, Some(id)));
            }
        }
    }
}
