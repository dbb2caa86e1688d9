//! The bucket commands on MinIO, with what clouds add: throttling, versions, Object Lock and archives.

mod live;
mod proxy;

use crate::tiered::{SERVE, check, check_with};
use conform_suite::drills::cluster::Deployment;
use conform_suite::drills::tiering::wait_uploaded;
use conform_suite::drills::{Outcome, ensure};
use conform_suite::minio::{BucketKind, Minio};
use proxy::Action;

/// Starts a broker with a topic `rivers`, whose offsets 0 to 9 and 10 to 19 are two segments in the bucket.
fn start(cluster: &mut Deployment, options: &str) -> Outcome {
    cluster.serve(1, &format!("{SERVE} {options} --set vltava.remote.upload.interval.ms=300"))?;
    cluster.wait_healthy()?;
    cluster.admin("vltava topic create rivers --partitions 1")?;
    for _ in 0..2 {
        cluster.admin("seq 10 | vltava produce rivers")?;
        wait_uploaded(cluster, Some("rivers"))?;
    }
    cluster.wait_output(&format!("vltava bucket verify --topic rivers {options}"), "intact and restorable")
}

fn delete_topic(cluster: &mut Deployment, minio: &Minio) -> Outcome {
    cluster.admin("vltava topic delete rivers")?;
    cluster.wait_output(&format!("vltava bucket deleted --json {}", minio.options()), "\"state\":\"deleted\"")
}

/// The base offsets of the data objects of which any version is stored.
fn stored_offsets(minio: &Minio) -> Outcome<Vec<u64>> {
    let base = |key: &String| key.strip_suffix(".log")?.rsplit_once('/')?.1.get(..20)?.parse().ok();
    Ok(minio.versions()?.iter().filter_map(base).collect())
}

#[test]
#[ignore = "installs MinIO"]
fn a_purge_erases_noncurrent_versions_or_says_that_they_remain() {
    check_with("minio-versions", BucketKind::Versioned, |cluster, minio| {
        let options = minio.options();
        start(cluster, &options)?;
        cluster.admin("vltava topic delete-records rivers:0 --before 12")?;
        cluster.wait_output(&format!("vltava bucket deleted --json {options}"), "\"removed_offsets\":12")?;
        // The version of an object that was deleted by mistake is its only copy.
        minio.take(minio.keys()?.iter().rfind(|key| key.ends_with(".log")).ok_or("nothing was uploaded")?)?;
        let purge = format!("vltava bucket purge rivers {options}");
        let (output, stored) = (cluster.run(&purge)?, stored_offsets(minio)?);
        ensure(
            stored == [10] && output.contains("deleted records at offsets 10 to 11"),
            format!("{stored:?}: {output}"),
        )?;

        delete_topic(cluster, minio)?;
        let denied = proxy::start(minio, |head| {
            if head.contains("versions=") { Action::Refuse(403, "AccessDenied") } else { Action::Forward }
        })?;
        cluster.refuse(&format!("vltava bucket purge rivers {denied}"), "because the bucket is versioned")?;
        cluster.run(&format!("{purge} --dry-run"))?;
        ensure(stored_offsets(minio)? == [10], "a dry run has erased versions")?;
        let (output, left) = (cluster.run(&purge)?, minio.versions()?);
        ensure(
            output.contains("purged topic") && !left.iter().any(|it| it.contains("/topics/")),
            format!("{output}{left:?}"),
        )
    });
}

#[test]
#[ignore = "installs MinIO"]
fn a_bucket_with_object_lock_takes_uploads_and_keeps_purged_records() {
    check_with("minio-lock", BucketKind::Versioned, |cluster, minio| {
        minio.lock_new_objects()?;
        let as_amazon =
            proxy::start(minio, |head| match head.starts_with("PUT") && !head.contains("x-amz-checksum-") {
                true => Action::Refuse(400, "InvalidRequest"),
                false => Action::Forward,
            })?;
        start(cluster, &as_amazon)?;
        delete_topic(cluster, minio)?;
        let (is_erased, output) = cluster.attempt(&format!("vltava bucket purge rivers {as_amazon}"))?;
        let locked =
            minio.versions()?.iter().filter(|key| key.contains("/topics/") || key.contains("/deleted/")).count();
        ensure(
            !is_erased
                && !output.contains("purged")
                && output.contains(&format!("remains: {locked} noncurrent version")),
            output,
        )?;
        ensure(!minio.keys()?.iter().any(|key| key.contains("/topics/")), "a locked version is current again")
    });
}

#[test]
#[ignore = "installs MinIO"]
fn archived_objects_are_not_restorable() {
    check("minio-archive", |cluster, minio| {
        start(cluster, &minio.options())?;
        let archive = |is_restored: bool| {
            proxy::start(minio, move |head| match head.contains("list-type=2") {
                true => Action::Replace("STANDARD</StorageClass>", "GLACIER</StorageClass> "),
                false if head.contains(".log ") && !is_restored => Action::Refuse(403, "InvalidObjectState"),
                false => Action::Forward,
            })
        };
        let (archived, restored) = (archive(false)?, archive(true)?);
        for command in ["bucket verify", "bucket verify --read", "restore --quick", "bucket undelete rivers --as copy"]
        {
            cluster.refuse(&format!("vltava {command} {archived}"), ".log is archived")?;
            cluster.run(&format!("vltava {command} {restored}"))?;
        }
        Ok(())
    });
}
