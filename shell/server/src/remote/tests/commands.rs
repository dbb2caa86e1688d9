//! The bucket as a command uses it.

use super::*;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

fn open_for_command(url: &str, endpoint: &str, retry_seconds: u64) -> ObjectBucket {
    let mut location = open(url, endpoint, KEY).location.clone().with_retries();
    location.retries.iter_mut().for_each(|it| it.time = Duration::from_secs(retry_seconds));
    ObjectBucket::open(location).expect("it sends no request")
}

/// Each request gets the next response. The status 0 breaks off within the body.
fn script(responses: &'static [(u16, &str)]) -> (String, mpsc::Receiver<String>) {
    let next = AtomicUsize::new(0);
    serve(move |mut stream| {
        let (status, body) = responses[next.fetch_add(1, Relaxed) % responses.len()];
        let (status, length) = if status == 0 { (200, body.len() + 1) } else { (status, body.len()) };
        let _ = write!(
            stream,
            "HTTP/1.1 {status} X\r\nconnection: close\r\netag: 1\r\ncontent-length: {length}\r\n\r\n{body}"
        );
    })
}

#[test]
fn transient_errors_are_retried() {
    let (endpoint, _) =
        script(&[(503, ""), (429, ""), (500, ""), (503, ""), (0, "<List"), (200, "<ListBucketResult/>")]);
    assert_eq!(open_for_command("s3://data", &endpoint, 300).list_directories(""), Ok(Vec::new()));
    let (endpoint, _) = script(&[(400, "<Error><Code>RequestTimeout</Code></Error>"), (200, "")]);
    assert_eq!(open_for_command("s3://data", &endpoint, 300).put("a", "a".into()), Ok(()));
}

#[test]
fn all_requests_give_up_with_the_first() {
    let (endpoint, heads) = respond_with(503, "<Error><Code>SlowDown</Code></Error>");
    let bucket = open_for_command("s3://data", &endpoint, 0);
    for attempts in [5, 1] {
        assert!(bucket.get("a", 1).is_err_and(|error| error.message.contains("SlowDown")));
        assert_eq!(heads.try_iter().count(), attempts);
    }
}

#[test]
fn a_server_that_has_never_responded_is_not_waited_for() {
    let (endpoint, heads) = serve(|_| ());
    assert!(open_for_command("s3://data", &endpoint, 300).get("a", 1).is_err());
    assert!(heads.try_iter().count() <= 4);
}

#[test]
fn archived_objects_are_recognized() {
    let s3 = "<ListBucketResult><Name>data</Name><Contents><Key>p/a</Key><StorageClass>DEEP_ARCHIVE</StorageClass></Contents>\
              <Contents><Key>p/b</Key><StorageClass>GLACIER_IR</StorageClass></Contents></ListBucketResult>";
    let azure = "<EnumerationResults><Blobs><Blob><Name>p/a</Name><Properties><AccessTier>Archive</AccessTier></Properties></Blob>\
                 <Blob><Name>p/b</Name><Properties><AccessTier>Cold</AccessTier></Properties></Blob></Blobs></EnumerationResults>";
    for (url, listing, status, code) in
        [("s3://data/p", s3, 403, "InvalidObjectState"), ("az://data/p", azure, 409, "BlobArchived")]
    {
        let bucket = open_for_command(url, &respond_with(200, listing).0, 0);
        let _ = bucket.list_directories("");
        assert_eq!(["a", "b"].map(|key| bucket.may_be_archived(key)), [true, false], "{url}");
        let (endpoint, _) = respond_with(status, &format!("<Error><Code>{code}</Code></Error>"));
        let error = open(url, &endpoint, KEY).get("a", 1).expect_err("it is archived");
        assert!(error.kind == ErrorKind::Denied && error.message.contains("is archived"), "{error}");
    }
}

#[test]
fn versions_are_listed_across_pages_without_the_current_ones() {
    let (endpoint, heads) = script(&[
        (
            200,
            "<R><IsTruncated>true</IsTruncated><NextKeyMarker>p/d/b</NextKeyMarker><NextVersionIdMarker>2</NextVersionIdMarker>\
               <Version><Key>p/d/a</Key><VersionId>1</VersionId><IsLatest>true</IsLatest><Size>5</Size></Version>\
               <DeleteMarker><Key>p/d/b</Key><VersionId>2</VersionId><IsLatest>true</IsLatest></DeleteMarker></R>",
        ),
        (
            200,
            "<R><Version><Key>p/d/b</Key><VersionId>null</VersionId><IsLatest>false</IsLatest><Size>7</Size></Version>\
               <Version><Key>p/d2/c</Key><VersionId>3</VersionId><IsLatest>false</IsLatest><Size>7</Size></Version></R>",
        ),
    ]);
    let (bucket, mut found) = (open_for_command("s3://data/p", &endpoint, 0), Vec::new());
    let listed = bucket.versions().expect("S3 has them").list("d", &mut |page| {
        found.extend(page.iter().map(|it| format!("{} {} {:?}", it.key, it.id, it.bytes)));
        Ok(std::ops::ControlFlow::Continue(()))
    });
    assert_eq!((listed, found.join(", ").as_str()), (Ok(()), "d/b 2 None, d/b null Some(7)"));
    assert!(heads.try_iter().last().is_some_and(|head| head.contains("key-marker=p%2fd%2fb&version-id-marker=2")));
}
