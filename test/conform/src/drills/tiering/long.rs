//! The long drills on MinIO: a history of ten times the local retention, a bucket outage, and the loss of all disks.

use super::volume::Volume;
use super::{add_compacted_topic, destroy_after_upload, start_minio, tier_history, wait_uploaded};
use crate::drills::cluster::Deployment;
use crate::drills::{Drill, Outcome, ensure, manual};
use std::time::{Duration, Instant};

pub const DRILLS: &[Drill] = &[
    Drill { name: "outage", covers: &[], is_quick: false, run: outage },
    Drill { name: "volume", covers: &[], is_quick: false, run: volume },
    Drill { name: "disaster", covers: &[], is_quick: false, run: disaster },
];

const LAG_BYTES: &str = "vltava_remote_upload_lag_bytes{topic=\"volume\"";

fn volume(cluster: &mut Deployment) -> Outcome {
    let minio = start_minio(cluster)?;
    cluster.start_three()?;
    let tenth = cluster.site.options.megabytes / 10;
    let mut volume = Volume::create(cluster, tenth)?;
    let (start, mut peak, mut kept) = (Instant::now(), 0, 0);
    // Waiting after each tenth bounds the disk space that the drill needs if uploads are slower than the producer.
    for _ in 0..10 {
        volume.write(cluster, tenth)?;
        peak = peak.max(Volume::local_bytes(cluster)?);
        kept = volume.wait_tiered(cluster)?;
    }
    wait_uploaded(cluster, Some("volume"))?;
    let (bytes, written) = (volume.bytes(), start.elapsed().as_secs());
    let remote = cluster.metric("vltava_remote_size_bytes{topic=\"volume\"")?;
    ensure((bytes..bytes * 11 / 10).contains(&remote), format!("the bucket holds {remote} of {bytes} bytes"))?;
    cluster.report(format!(
        "wrote {bytes} bytes in {written} s; a broker kept {kept} at the end, and {peak} after a burst"
    ));

    for (client, is_java) in [("librdkafka", false), ("Java", true)] {
        let (start, before) = (Instant::now(), downloaded_bytes(cluster)?);
        if is_java { volume.check_with_java(cluster) } else { volume.check_with_librdkafka(cluster, 0) }?;
        let (seconds, downloaded) = (start.elapsed().as_secs(), downloaded_bytes(cluster)? - before);
        cluster
            .report(format!("{client} read them back equal in {seconds} s; the brokers downloaded {downloaded} bytes"));
    }
    let peaks: Outcome<Vec<_>> = cluster.running().into_iter().map(|id| peak_memory(cluster, id)).collect();
    cluster.report(format!("peak RSS of the brokers: {}", peaks?.join(", ")));
    cluster.check_no_client_errors()?;
    delete_volume(cluster)?;
    cluster.services.extend(minio.into_process());
    Ok(())
}

/// The server hangs for the first half of the outage, and refuses connections for the second.
fn outage(cluster: &mut Deployment) -> Outcome {
    let mut minio = start_minio(cluster)?;
    cluster.start_three()?;
    tier_history(cluster)?;
    let mut volume = Volume::create(cluster, 6)?;
    volume.write(cluster, 30)?;
    volume.wait_tiered(cluster)?;

    let (start, half) = (Instant::now(), Duration::from_secs(cluster.site.options.outage_seconds) / 2);
    let before = volume.bytes();
    minio.pause()?;
    keep_working(cluster, &mut volume, half)?;
    check_lag_is_visible(cluster, volume.bytes() - before)?;
    minio.kill();
    keep_working(cluster, &mut volume, half)?;
    let (lag, seconds) = (check_lag_is_visible(cluster, volume.bytes() - before)?, start.elapsed().as_secs());
    ensure(cluster.metric("vltava_remote_request_errors_total")? > 0, "no failed request was counted")?;
    cluster.check_no_client_errors()?;

    minio.restart()?;
    let start = Instant::now();
    wait_uploaded(cluster, Some("volume"))?;
    volume.wait_tiered(cluster)?;
    cluster.wait_healthy()?;
    let recovery = start.elapsed().as_secs();
    cluster.report(format!(
        "{seconds} s of outage without a client error left {lag} bytes of lag; healthy {recovery} s later"
    ));
    volume.check_with_librdkafka(cluster, 0)?;
    delete_volume(cluster)?;
    cluster.services.extend(minio.into_process());
    Ok(())
}

/// Writes 3 MB every five seconds and reads them back, beside the usual load.
fn keep_working(cluster: &mut Deployment, volume: &mut Volume, duration: Duration) -> Outcome {
    let start = Instant::now();
    loop {
        let (round, first) = (Instant::now(), volume.end);
        volume.write(cluster, 3)?;
        volume.check_with_librdkafka(cluster, first)?;
        cluster.progress()?;
        std::thread::sleep(Duration::from_secs(5).saturating_sub(round.elapsed()));
        if start.elapsed() >= duration {
            return Ok(());
        }
    }
}

/// Returns the lag in bytes that the metrics show.
fn check_lag_is_visible(cluster: &mut Deployment, written: u64) -> Outcome<u64> {
    for id in cluster.running() {
        cluster.wait_unhealthy(id, "remote_upload_")?;
    }
    cluster.wait("the warning of `doctor`", |cluster| {
        let (_, report) = cluster.attempt("vltava doctor")?;
        ensure(report.contains("uploads fail") || report.contains("uploads are behind"), report)
    })?;
    let (lag, local) = (cluster.metric(LAG_BYTES)?, Volume::local_bytes(cluster)?);
    ensure(lag >= written * 9 / 10, format!("the lag is {lag} bytes after {written} were written"))?;
    ensure(local >= written, format!("the brokers keep only {local} of the {written} bytes that are not uploaded"))?;
    Ok(lag)
}

fn disaster(cluster: &mut Deployment) -> Outcome {
    let minio = start_minio(cluster)?;
    cluster.start_three()?;
    tier_history(cluster)?;
    add_compacted_topic(cluster)?;
    let history = cluster.site.options.megabytes / 10;
    let mut volume = Volume::create(cluster, history / 10)?;
    volume.write(cluster, history)?;
    cluster.accept_changes(&["volume"])?;
    let restore = format!("vltava restore {} --data-dir data/1 --node-id 1", minio.options());
    destroy_after_upload(cluster, &restore)?;

    let start = Instant::now();
    cluster.run(&format!("{restore} --replace"))?;
    for id in 1..=3 {
        let join = if id == 1 { "" } else { " --join localhost:9092" };
        cluster.serve(
            id,
            &format!("vltava serve --data-dir data/{id} --node-id {id} --listen :{}{join}", manual::port(id)),
        )?;
    }
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.wait_healthy()?;
    let (seconds, downloaded, bytes) = (start.elapsed().as_secs(), downloaded_bytes(cluster)?, volume.bytes());
    ensure(downloaded < bytes / 2, format!("the brokers downloaded {downloaded} bytes before they were healthy"))?;
    cluster.report(format!(
        "restored {bytes} bytes of history in {seconds} s, of which the brokers downloaded {downloaded}"
    ));
    cluster.verify()?;
    volume.write(cluster, 3)?;
    volume.check_with_librdkafka(cluster, 0)?;
    volume.check_with_java(cluster)?;
    delete_volume(cluster)?;
    cluster.services.extend(minio.into_process());
    Ok(())
}

fn delete_volume(cluster: &mut Deployment) -> Outcome {
    cluster.admin("vltava topic delete volume")?;
    cluster.accept_changes(&["volume"])
}

fn downloaded_bytes(cluster: &Deployment) -> Outcome<u64> {
    cluster.metric("vltava_remote_bytes_total{operation=\"get\"")
}

fn peak_memory(cluster: &mut Deployment, id: u16) -> Outcome<String> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.process(id)?.id()))?;
    Ok(status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .ok_or("the kernel reports no VmHWM")?
        .trim()
        .to_owned())
}
