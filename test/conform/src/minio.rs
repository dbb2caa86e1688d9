//! A MinIO server on loopback with one bucket. The test's own requests go through curl, not through the broker's S3 library.

use crate::drills::{DEADLINE, Outcome, ensure};
use crate::foreign;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use vltava_process::{Process, tail};

pub const BUCKET: &str = "records";
pub const SECRET_KEY: &str = "testsecret";
const ACCESS_KEY: &str = "testkey";
const REGION: &str = "us-east-1";

pub struct Minio {
    directory: PathBuf,
    address: String,
    process: Option<Process>,
}

/// It is chosen at creation: deleting a bucket and creating it again just after startup has failed with status 409.
#[derive(Clone, Copy)]
pub enum BucketKind {
    Plain,
    /// It has versions, and allows Object Lock.
    Versioned,
}

impl Minio {
    /// Keeps its data and its log under `directory`.
    pub fn start(directory: &Path, port: u16, kind: BucketKind) -> Outcome<Minio> {
        let mut minio = Minio { directory: directory.to_owned(), address: format!("127.0.0.1:{port}"), process: None };
        let options: &[&str] = match kind {
            BucketKind::Plain => &[],
            BucketKind::Versioned => &["--header", "x-amz-bucket-object-lock-enabled: true"],
        };
        minio.launch("PUT", options)?;
        Ok(minio)
    }

    /// Broker settings, as lines of `key=value`. Without the keys and the endpoint a broker would contact other hosts.
    #[must_use]
    pub fn settings(&self) -> String {
        [
            format!("url=s3://{BUCKET}/cluster"),
            format!("endpoint=http://{}", self.address),
            format!("region={REGION}"),
            format!("access.key.id={ACCESS_KEY}"),
            format!("secret.access.key={SECRET_KEY}"),
        ]
        .map(|setting| format!("vltava.remote.storage.{setting}\n"))
        .concat()
    }

    /// The same settings as options of `vltava serve` or `vltava restore`.
    #[must_use]
    pub fn options(&self) -> String {
        self.settings().lines().map(|setting| format!("--set {setting}")).collect::<Vec<_>>().join(" ")
    }

    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn lock_new_objects(&self) -> Outcome {
        let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
                    <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        self.request("PUT", "?object-lock=", &["--header", "content-type: application/xml", "--data", rule]).map(drop)
    }

    /// The key of each version that is not a delete marker.
    pub fn versions(&self) -> Outcome<Vec<String>> {
        let listing = self.request("GET", "?versions=", &[])?;
        ensure(listing.contains("<IsTruncated>false"), "the bucket holds more versions than one listing returns")?;
        let key = |entry: &str| Some(entry.split_once("<Key>")?.1.split_once("</Key>")?.0.to_owned());
        Ok(listing.split("<Version>").skip(1).filter_map(key).collect())
    }

    /// From now on, requests get no response.
    pub fn pause(&mut self) -> Outcome {
        Ok(self.process.as_mut().ok_or("MinIO is not running")?.signal("STOP")?)
    }

    /// From now on, connections are refused.
    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn restart(&mut self) -> Outcome {
        self.kill();
        self.launch("GET", &[])
    }

    /// For an owner that only has to keep the server running.
    #[must_use]
    pub fn into_process(self) -> Option<Process> {
        self.process
    }

    /// Starts the server, and repeats a request to the bucket until it succeeds.
    fn launch(&mut self, method: &str, options: &[&str]) -> Outcome {
        let mut server = Command::new(foreign::install_minio()?);
        server.env_clear().env("HOME", &self.directory);
        server.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
        server.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        server.args(["server", "--address", &self.address]).arg(self.directory.join("minio"));
        let (mut process, start) = (Process::spawn(&mut server, self.directory.join("minio.log"))?, Instant::now());
        while let Err(error) = self.request(method, "", options) {
            let is_starting = process.status()?.is_none() && start.elapsed() < DEADLINE;
            ensure(is_starting, format!("MinIO did not start: {error}\n{}", tail(&process.output())))?;
            std::thread::sleep(Duration::from_millis(100));
        }
        self.process = Some(process);
        Ok(())
    }

    /// The keys of all objects, of which there may be at most 1,000.
    pub fn keys(&self) -> Outcome<Vec<String>> {
        self.keys_below("")
    }

    /// The same for the keys with a prefix.
    pub fn keys_below(&self, prefix: &str) -> Outcome<Vec<String>> {
        let listing = self.request("GET", &format!("?prefix={}", prefix.replace('/', "%2F")), &[])?;
        ensure(listing.contains("<IsTruncated>false"), "the bucket holds more objects than one listing returns")?;
        Ok(listing.split("<Key>").skip(1).filter_map(|rest| Some(rest.split_once("</Key>")?.0.to_owned())).collect())
    }

    /// Deletes an object, and keeps a copy for `put_back`.
    pub fn take(&self, key: &str) -> Outcome {
        self.request("GET", key, &["--output", "taken"])?;
        self.request("DELETE", key, &[]).map(drop)
    }

    pub fn put_back(&self, key: &str) -> Outcome {
        self.request("PUT", key, &["--upload-file", "taken"]).map(drop)
    }

    fn request(&self, method: &str, key: &str, options: &[&str]) -> Outcome<String> {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--fail", "--noproxy", "*", "--max-time", "60"]);
        curl.args(["--aws-sigv4", &format!("aws:amz:{REGION}:s3"), "--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--request", method]).args(options);
        let output =
            curl.arg(format!("http://{}/{BUCKET}/{key}", self.address)).current_dir(&self.directory).output()?;
        ensure(output.status.success(), format!("{method} {key}: {}", String::from_utf8_lossy(&output.stderr)))?;
        Ok(String::from_utf8(output.stdout)?)
    }
}
