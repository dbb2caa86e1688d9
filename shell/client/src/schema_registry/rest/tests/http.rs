use super::*;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

/// Closes the connection without a response.
const CLOSE: &str = "";
/// Never responds.
const HANG: &str = "hang";

/// Answers each request with the next response, which is `STATUS BODY`, or raw HTTP.
struct Server {
    port: u16,
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    async fn start(responses: &[&str]) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let (port, requests) =
            (listener.local_addr().expect("it is bound").port(), Arc::<Mutex<Vec<String>>>::default());
        let responses: Arc<Vec<String>> = Arc::new(responses.iter().map(|text| (*text).to_owned()).collect());
        let server = Server { port, url: format!("http://127.0.0.1:{port}"), requests: requests.clone() };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let (requests, responses) = (requests.clone(), responses.clone());
                tokio::spawn(async move {
                    let mut buffer = vec![0; 1 << 16];
                    while let Ok(size @ 1..) = stream.read(&mut buffer).await {
                        let response = {
                            let mut requests = requests.lock().expect("no panic");
                            requests.push(String::from_utf8_lossy(&buffer[..size]).into_owned());
                            &responses[requests.len() - 1]
                        };
                        let raw = match response.split_once(' ') {
                            None if response == HANG => continue,
                            None => return,
                            Some(("HTTP/1.1", _)) => response.clone(),
                            Some((status, body)) => {
                                format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                            }
                        };
                        let _ = stream.write_all(raw.as_bytes()).await;
                    }
                });
            }
        });
        server
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("no panic").clone()
    }
}

fn client(urls: &str, words: &str) -> RegistryClient {
    RegistryClient::new(HttpTransport::new(settings(urls, words).expect("valid settings")))
}

#[tokio::test]
async fn a_request_has_the_prefix_the_encoded_subject_and_the_credentials() {
    let server = Server::start(&["200 [1,2]"]).await;
    let registry = client(&format!("{}/api/", server.url), "bearer.auth.token=abc bearer.auth.logical.cluster=c1");
    assert_eq!(registry.versions(":.a:b/c d?", false).await, Ok(vec![1, 2]));
    let request = &server.requests()[0];
    assert!(request.starts_with("GET /api/subjects/%3A.a%3Ab%2Fc%20d%3F/versions?deleted=false HTTP/1.1"), "{request}");
    assert!(
        request.contains("authorization: Bearer abc\r\n") && request.contains("target-sr-cluster: c1\r\n"),
        "{request}"
    );
    for subject in ["", ".."] {
        assert!(matches!(registry.delete(subject, None, false).await, Err(Error::Invalid(_))));
    }
}

#[tokio::test]
async fn reads_fail_over_and_are_retried() {
    // Bound but not listening, so it refuses connections.
    let refusing = TcpSocket::new_v4().expect("a socket");
    refusing.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
    let (broken, good) =
        (Server::start(&[CLOSE, CLOSE]).await, Server::start(&["503 ", "200 []", CLOSE, "200 []"]).await);
    let registry =
        client(&format!("http://{},{},{}", refusing.local_addr().expect("it is bound"), broken.url, good.url), "");
    assert_eq!(registry.contexts().await, Ok(vec![]));
    // It stays with the URL that worked, and replaces an idle connection that was closed.
    assert_eq!(registry.contexts().await, Ok(vec![]));
    assert_eq!((broken.requests().len(), good.requests().len()), (2, 4));
}

#[tokio::test]
async fn a_change_is_sent_once() {
    let (broken, other) = (Server::start(&[CLOSE]).await, Server::start(&[]).await);
    let error =
        client(&format!("{},{}", broken.url, other.url), "").delete("a", None, false).await.expect_err("no response");
    assert!(error.to_string().ends_with("the request may have been executed"), "{error}");
    assert_eq!((broken.requests().len(), other.requests().len()), (1, 0));
}

#[tokio::test]
async fn what_is_not_a_registrys_response_is_an_error_of_the_registry() {
    let target = Server::start(&[]).await;
    let redirect = format!("HTTP/1.1 307 -\r\nlocation: {}\r\ncontent-length: 0\r\n\r\n", target.url);
    let huge = format!("200 {}", " ".repeat((32 << 20) + 1));
    for (response, words, why) in [
        (redirect.as_str(), "", "307 Temporary Redirect, which is not followed"),
        ("404 <html>Basic hush</html>", "", "HTTP 404 Not Found: check that"),
        (r#"404 {"error_code":404,"message":"Not Found"}"#, "", "check the URL"),
        ("401 hush", "", "check basic.auth.user.info"),
        ("200 <html>hush", "", "not JSON"),
        (&huge, "", "larger than 32 MiB"),
        (HANG, "http.read.timeout.ms=50", "no response within 50 ms"),
    ] {
        let url = Server::start(&[response]).await.url.replace("//", "//bob:hush@");
        let error = client(&url, words).schema(SchemaId::Id(1), None).await.expect_err(why);
        assert!(error.to_string().contains(why) && !error.to_string().contains("hush"), "{error}");
        assert!(!error.concerns_record(), "{error}");
    }
    assert!(target.requests().is_empty());
}

#[tokio::test]
async fn an_oauth_token_is_fetched_once() {
    let token = r#"200 {"access_token":"t1","expires_in":3600}"#;
    for words in [
        "bearer.auth.issuer.endpoint.url=URL bearer.auth.client.id=a bearer.auth.client.secret=b bearer.auth.scope=x/y",
        "bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT sasl.mechanism=OAUTHBEARER sasl.oauthbearer.scope=x/y \
         sasl.oauthbearer.token.endpoint.url=URL sasl.oauthbearer.client.credentials.client.id=a \
         sasl.oauthbearer.client.credentials.client.secret=b",
    ] {
        let (issuer, server) = (Server::start(&[token]).await, Server::start(&["200 []", "200 []"]).await);
        let registry = client(&server.url, &words.replace("=URL", &format!("={}/token", issuer.url)));
        assert_eq!((registry.contexts().await, registry.contexts().await), (Ok(vec![]), Ok(vec![])));
        let grant = issuer.requests().concat();
        assert!(grant.starts_with("POST /token ") && grant.contains("Basic YTpi\r\n"), "{grant}");
        assert!(grant.ends_with("grant_type=client_credentials&scope=x%2Fy"), "{grant}");
        assert!(server.requests().iter().all(|request| request.contains("Bearer t1\r\n")));
    }
}

#[tokio::test]
async fn another_clusters_registry_is_not_used_and_gets_no_credentials() {
    let identity = |id: &str| format!(r#"200 {{"scope":{{"clusters":{{"kafka-cluster":"{id}"}}}}}}"#);
    let (other, own) =
        (Server::start(&[&identity("b"), &identity("b")]).await, Server::start(&["401 ", &identity("a")]).await);
    let bootstrap = [&other, &own].map(|server| ("127.0.0.1".to_owned(), server.port - PORT_OFFSET));
    let sasl = properties("sasl.mechanism=PLAIN sasl.username=a sasl.password=b");
    let found = discover(&bootstrap, "a", &sasl, TIMEOUT).await;
    assert_eq!(found.map(|registry| registry.name()).ok(), Some(own.url.clone()));
    assert!(own.requests()[1].contains("Basic YTpi") && !other.requests()[0].contains("authorization"));
    let error = discover(&bootstrap[..1], "a", &sasl, TIMEOUT).await.err().expect("none is found");
    assert!(error.message.contains("belongs to another cluster; give the registry's URL"), "{}", error.message);
}
