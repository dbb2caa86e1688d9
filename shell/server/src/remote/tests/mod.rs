//! Requests to scripted servers on the loopback interface.

mod azurite;
mod commands;

use super::timeouts::Timeouts;
use super::{Location, ObjectBucket, check_access};
use broker::Settings;
use broker::remote::{Bucket, ErrorKind};
use object_store::ClientOptions;
use object_store::client::{HttpConnector, HttpErrorKind};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

const ACCOUNT: &str = "tester";
const KEY: &str = "dGVzdCBrZXk=";

fn open(url: &str, endpoint: &str, key: &str) -> Arc<ObjectBucket> {
    let settings = [
        ("vltava.remote.storage.url", url),
        ("vltava.remote.storage.endpoint", endpoint),
        ("vltava.remote.storage.access.key.id", ACCOUNT),
        ("vltava.remote.storage.secret.access.key", key),
    ];
    let location = Location::of(&Settings::read(settings).expect("they are known")).expect("they are valid");
    Arc::new(ObjectBucket::open(location.expect("it has a URL")).expect("it sends no request"))
}

/// Returns the endpoint, and the heads of its requests in lower case.
fn serve(respond: impl Fn(&TcpStream) + Send + 'static) -> (String, mpsc::Receiver<String>) {
    let (listener, (sender, heads)) = (TcpListener::bind("127.0.0.1:0").expect("a port is free"), mpsc::channel());
    let endpoint = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let head = Vec::from_iter(lines).join("\n").to_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let _ = reader.read_exact(&mut vec![0; length.unwrap_or(0)]);
            let _ = sender.send(head);
            respond(&stream);
        }
    });
    (endpoint, heads)
}

fn respond_with(status: u16, body: &str) -> (String, mpsc::Receiver<String>) {
    let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    serve(move |mut stream| drop(stream.write_all(response.as_bytes())))
}

fn list_range(bucket: &ObjectBucket, keys: std::ops::Range<&str>) -> Vec<String> {
    let mut found = Vec::new();
    bucket.list_range("d", keys, &mut |key, _| found.push(key.to_owned())).expect("the server is up");
    found
}

#[test]
fn a_range_beyond_the_end_of_a_file_is_empty() {
    let directory = std::env::temp_dir().join(format!("vltava-range-{}", std::process::id()));
    std::fs::create_dir_all(&directory).expect("the directory is writable");
    std::fs::write(directory.join("a"), "").expect("the directory is writable");
    let url = format!("file://{}", directory.display());
    let location = Location::of(&Settings::read([("vltava.remote.storage.url", &*url)]).expect("it is known"));
    let bucket = ObjectBucket::open(location.expect("it is valid").expect("it has a URL")).expect("it exists");
    let read = bucket.get_range("a", 0..10, &mut |piece| panic!("it returns {piece:?}"));
    std::fs::remove_dir_all(directory).expect("the directory is writable");
    assert_eq!(read, Ok(()));
}

#[test]
fn only_a_missing_bucket_prevents_a_restart() {
    for (url, status, code, kind, restarts) in [
        ("s3://data", 400, "ExpiredToken", ErrorKind::Denied, true),
        ("s3://data", 403, "InvalidAccessKeyId", ErrorKind::Denied, true),
        ("s3://data", 400, "RequestTimeout", ErrorKind::Unavailable, true),
        ("s3://data", 404, "NoSuchBucket", ErrorKind::Denied, false),
        ("az://data", 403, "AuthenticationFailed", ErrorKind::Denied, true),
        ("az://data", 404, "ContainerNotFound", ErrorKind::Denied, false),
    ] {
        let bucket = open(url, &respond_with(status, &format!("<Error><Code>{code}</Code></Error>")).0, KEY);
        assert_eq!(bucket.get("a", 1).map_err(|error| error.kind), Err(kind), "{code}");
        assert_eq!(bucket.delete(&["a".to_owned()]).map_err(|error| error.kind), Err(kind), "{code}");
        assert!(check_access(&bucket, true, false).is_err_and(|why| why.contains(code)), "{code}");
        assert_eq!(check_access(&bucket, false, false).is_ok(), restarts, "{code}");
    }
    let malformed = open("az://data", &respond_with(200, "").0, "not Base64");
    assert!(check_access(&malformed, true, false).is_err());
    assert_eq!(check_access(&malformed, false, false), Ok(()));
}

#[test]
fn a_404_from_a_credential_provider_is_not_a_missing_object() {
    let error = object_store::Error::Generic { store: "S3", source: "status code: 404 Not Found".into() };
    assert_eq!(super::errors::classify(&error), ErrorKind::Denied);
}

#[test]
fn requests_use_the_configured_endpoint_and_keys() {
    for (url, signature) in [("s3://data/p", "credential=tester/"), ("az://data/p", "sharedkey tester:")] {
        let (endpoint, heads) = respond_with(404, "");
        assert_eq!(open(url, &endpoint, KEY).get("a", 1).map_err(|error| error.kind), Err(ErrorKind::NotFound));
        let head = heads.try_recv().expect("the request came here");
        assert!(head.starts_with("get /data/p/a ") && head.contains(signature) && !head.contains("other"), "{head}");
    }
}

/// Runs the test above in a process with its own environment.
#[test]
fn the_environment_overrides_no_setting() {
    let (elsewhere, _) = respond_with(403, "");
    let mut test = std::process::Command::new(std::env::current_exe().expect("it is running"));
    test.arg("requests_use_the_configured_endpoint_and_keys");
    for (names, value) in [
        ("AWS_ENDPOINT_URL_S3 AWS_ENDPOINT_URL AZURE_STORAGE_ENDPOINT AZURITE_BLOB_STORAGE_URL", elsewhere.as_str()),
        ("AWS_SESSION_TOKEN AWS_ACCESS_KEY_ID AWS_BUCKET AZURE_STORAGE_TOKEN AZURE_STORAGE_ACCOUNT_NAME", "other"),
        ("AWS_SKIP_SIGNATURE AWS_VIRTUAL_HOSTED_STYLE_REQUEST AWS_S3_EXPRESS", "true"),
        ("AZURE_SKIP_SIGNATURE AZURE_STORAGE_USE_EMULATOR", "true"),
        ("AZURE_CREDENTIAL_TYPE", "bearer_token"),
    ] {
        test.envs(names.split(' ').map(|name| (name, value)));
    }
    let output = test.output().expect("it is executable");
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

#[test]
fn a_range_is_listed_from_its_start_to_its_end_unless_the_bucket_is_unordered() {
    let entry = |name| {
        format!(
            "<Contents><Key>p/d/{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let entries = ["10", "11", "20/a", "20-a", "20-b", "21", "12"].map(entry).concat();
    let (endpoint, heads) = respond_with(200, &format!("<ListBucketResult>{entries}</ListBucketResult>"));
    assert_eq!(list_range(&open("s3://data/p", &endpoint, KEY), "d/11".."d/20-b"), ["d/11", "d/20-a"]);
    assert!(heads.try_recv().is_ok_and(|head| head.contains("start-after=p%2fd%2f1 ")));
    assert_eq!(
        list_range(&open("s3://data--az1--x-s3/p", &endpoint, KEY), "d/11".."d/20-b"),
        ["d/11", "d/20-a", "d/12"]
    );
    assert!(heads.try_recv().is_ok_and(|head| !head.contains("start-after")));
}

/// Sends a body of `bytes`, each of which may take a millisecond, and returns the length of the response.
fn exchange(idle_ms: u64, bytes: usize, respond: fn(&TcpStream)) -> Result<usize, HttpErrorKind> {
    client(idle_ms)(bytes, respond)
}

/// Each call is an `exchange` with a new server.
fn client(idle_ms: u64) -> impl Fn(usize, fn(&TcpStream)) -> Result<usize, HttpErrorKind> {
    let timeouts = Timeouts { idle: Duration::from_millis(idle_ms), upload_bytes_per_second_min: 1000 };
    let options = ClientOptions::new().with_allow_http(true).with_timeout(timeouts.idle);
    let client = timeouts.connect(&options).expect("the options are valid");
    move |bytes, respond| {
        let request = axum::http::Request::put(serve(respond).0).body(vec![0; bytes].into()).expect("it is valid");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it has descriptors");
        let body = runtime.block_on(async { client.execute(request).await?.into_body().bytes().await });
        body.map(|body| body.len()).map_err(|error| error.kind())
    }
}

const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 25\r\n\r\n";

#[test]
fn slow_transfers_outlast_the_idle_timeout() {
    let trickle = |mut stream: &TcpStream| {
        for piece in [HEAD].into_iter().chain([0; 25].chunks(1)) {
            std::thread::sleep(Duration::from_millis(100));
            let _ = stream.write_all(piece);
        }
    };
    let upload = std::thread::spawn(move || {
        let send = client(1000);
        // Once an upload has got through, the next one is not interrupted.
        (0..6).find_map(|_| send(60_000, trickle).ok()).ok_or(HttpErrorKind::Timeout)?;
        send(60_000, trickle)
    });
    assert_eq!(exchange(2000, 0, trickle), Ok(25));
    assert_eq!(upload.join().ok(), Some(Ok(25)));
    let six_parts_at_one_megabit = Duration::from_micros(6 * (8 << 20) * 8);
    assert!(Timeouts::DEFAULT.of_upload(8 << 20) > 2 * six_parts_at_one_megabit);
}

#[test]
fn a_silent_server_times_out() {
    for bytes in [0, 10] {
        assert_eq!(exchange(50, bytes, |mut stream| drop(stream.read_exact(&mut [0]))), Err(HttpErrorKind::Timeout));
        let stall = |mut stream: &TcpStream| drop(stream.write_all(HEAD).and_then(|()| stream.read_exact(&mut [0])));
        assert_eq!(exchange(50, bytes, stall), Err(HttpErrorKind::Timeout));
    }
}

#[test]
fn a_stalled_upload_times_out_long_before_the_limit_of_its_size() {
    let started = std::time::Instant::now();
    assert_eq!(exchange(50, 20_000, |mut stream| drop(stream.read_exact(&mut [0]))), Err(HttpErrorKind::Timeout));
    assert!(started.elapsed() < Duration::from_secs(20));
}

#[test]
fn an_upload_has_the_checksum_that_object_lock_requires() {
    let (endpoint, heads) = respond_with(400, "<Error><Code>InvalidRequest</Code></Error>");
    let _ = open("s3://data", &endpoint, KEY).put("a", "".into());
    assert!(heads.try_recv().is_ok_and(|head| head.contains("x-amz-checksum-sha256: 47deqpj8")));
}

#[test]
fn only_an_authentication_error_blames_the_credentials() {
    for (status, code, blames) in
        [(400, "InvalidRequest", false), (400, "ExpiredToken", true), (403, "AccessDenied", true)]
    {
        let bucket = open("s3://data", &respond_with(status, &format!("<Error><Code>{code}</Code></Error>")).0, KEY);
        assert_eq!(
            check_access(&bucket, true, false).map_err(|why| why.contains("credentials")),
            Err(blames),
            "{code}"
        );
    }
}
