//! Implements `remote::Versions` for S3. The library has no requests for versions, but it signs their URLs.

use super::ObjectBucket;
use super::errors::cause;
use broker::remote::versions::{Version, Versions};
use broker::remote::{Bucket, Error, ErrorKind, Result};
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::path::Path;
use object_store::signer::{Method, SignedUrlOptions, Signer};
use serde::Deserialize;
use std::ops::ControlFlow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);

#[derive(Default)]
pub(super) struct Versioning {
    /// A downloaded object had a version id.
    pub is_enabled: AtomicBool,
    client: OnceLock<std::result::Result<(AmazonS3, HttpClient), String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Page {
    is_truncated: bool,
    next_key_marker: String,
    next_version_id_marker: String,
    version: Vec<Entry>,
    delete_marker: Vec<Entry>,
    common_prefixes: Vec<Directory>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    version_id: String,
    is_latest: bool,
    #[serde(default)]
    size: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Directory {
    prefix: String,
}

impl Versions for ObjectBucket {
    fn are_enabled(&self) -> bool {
        self.versioning.is_enabled.load(Relaxed)
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(Vec<Version>) -> Result<ControlFlow<()>>) -> Result<()> {
        let version = |(bytes, entry): (Option<u64>, Entry)| {
            let key = self.key(&Path::parse(entry.key).ok()?).to_owned();
            key.strip_prefix(directory)?.starts_with('/').then_some(Version { key, id: entry.version_id, bytes })
        };
        self.pages(directory, "", &mut |page| {
            let noncurrent = page.version.into_iter().filter(|it| !it.is_latest).map(|it| (Some(it.size), it));
            visit(noncurrent.chain(page.delete_marker.into_iter().map(|it| (None, it))).filter_map(version).collect())
        })
    }

    fn list_directories(&self, directory: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        self.pages(directory, "/", &mut |page| {
            names.extend(page.common_prefixes.iter().filter_map(|it| Some(it.prefix.rsplit('/').nth(1)?.to_owned())));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(names)
    }

    fn get(&self, version: &Version) -> Result<Bytes> {
        self.send_for(Method::GET, version).map_err(self.context("read a version", &version.key))
    }

    fn erase(&self, version: &Version) -> Result<()> {
        self.send_for(Method::DELETE, version).map(drop).map_err(self.context("erase a version", &version.key))
    }
}

impl ObjectBucket {
    /// It reads one page ahead, because a listing cannot continue after a version that was erased.
    fn pages(
        &self,
        directory: &str,
        delimiter: &str,
        visit: &mut dyn FnMut(Page) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let after = |page: &Page| {
            self.page_after(directory, delimiter, page).map_err(self.context("list the versions", directory))
        };
        let mut next = Some(after(&Page::default())?);
        while let Some(page) = next {
            next = page.is_truncated.then(|| after(&page)).transpose()?;
            if visit(page)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn page_after(&self, directory: &str, delimiter: &str, previous: &Page) -> Result<Page> {
        let prefix = format!("{}/", self.path(directory).map_err(failed)?);
        let (key, id) = (&*previous.next_key_marker, &*previous.next_version_id_marker);
        let query = [("prefix", &*prefix), ("delimiter", delimiter), ("key-marker", key), ("version-id-marker", id)];
        let query = Vec::from_iter(query.into_iter().filter(|(_, value)| !value.is_empty()).chain([("versions", "")]));
        let document = self.send(Method::GET, &Path::default(), &query)?;
        let page: Page = quick_xml::de::from_reader(&*document).map_err(|error| denied(error.to_string()))?;
        match page.is_truncated && (&*page.next_key_marker, &*page.next_version_id_marker) == (key, id) {
            true => Err(denied("the listing does not advance".to_owned())),
            false => Ok(page),
        }
    }

    fn send_for(&self, method: Method, version: &Version) -> Result<Bytes> {
        self.send(method, &self.path(&version.key).map_err(failed)?, &[("versionId", &version.id)])
    }

    fn send(&self, method: Method, path: &Path, query: &[(&str, &str)]) -> Result<Bytes> {
        let connected = self.versioning.client.get_or_init(|| self.location.connect_for_versions());
        let (signer, client) = connected.as_ref().map_err(|why| denied(why.clone()))?;
        self.runtime.block_on(async {
            let options = SignedUrlOptions::new().with_query(query.iter().copied());
            let url =
                signer.signed_url_opts(method.clone(), path, SIGNATURE_LIFETIME, &options).await.map_err(failed)?;
            let request =
                axum::http::Request::builder().method(&method).uri(url.as_str()).body(HttpRequestBody::empty());
            let (head, body) = client.execute(request.map_err(failed)?).await.map_err(failed)?.into_parts();
            let body = body.bytes().await.map_err(failed)?;
            let error = || failed(format!("{}: {}", head.status, String::from_utf8_lossy(&body)));
            match head.status.as_u16() {
                200..300 => Ok(body),
                404 if method == Method::DELETE => Ok(body),
                408 | 429 | 500 | 502.. => Err(error()),
                _ => Err(denied(error().message)),
            }
        })
    }

    fn context(&self, action: &str, key: &str) -> impl FnOnce(Error) -> Error {
        move |error| Error { message: format!("failed to {action} of {}: {error}", self.describe(key)), ..error }
    }
}

fn failed(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error { kind: ErrorKind::Unavailable, message: cause(&*source.into()) }
}

fn denied(message: String) -> Error {
    Error { kind: ErrorKind::Denied, message }
}
