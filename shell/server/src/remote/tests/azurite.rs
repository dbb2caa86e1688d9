//! Every operation of the bucket against Azurite, Microsoft's emulator of Azure Blob Storage.
//!
//! ```text
//! npm install --ignore-scripts --prefix target/azurite azurite@3.35.0
//! PATH=$PWD/target/azurite/node_modules/.bin:$PATH cargo test -p vltava-server --lib -- --ignored azurite
//! ```

use super::*;
use object_store::azure::{AzureAccessKey, AzureAuthorizer, AzureCredential};
use std::process::{Child, Command, Stdio};

struct Azurite(Child);

impl Azurite {
    /// Also returns the account's endpoint.
    fn start() -> (Azurite, String) {
        let mut command = Command::new("azurite-blob");
        command.args("--disableTelemetry --inMemoryPersistence --silent --blobHost 127.0.0.1 --blobPort 0".split(' '));
        command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}")).stdout(Stdio::piped());
        let mut azurite = Azurite(command.spawn().expect("azurite-blob is on the PATH"));
        let lines = BufReader::new(azurite.0.stdout.as_mut().expect("it is piped")).lines();
        let endpoint = lines
            .map_while(Result::ok)
            .find_map(|line| Some(format!("{}/{ACCOUNT}", line.split_once("listens on ")?.1)));
        (azurite, endpoint.expect("Azurite has started"))
    }
}

impl Drop for Azurite {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn create_container(endpoint: &str) {
    let request = axum::http::Request::put(format!("{endpoint}/data?restype=container"));
    let mut request = request.body(String::new().into()).expect("it is valid");
    let credential = AzureCredential::AccessKey(AzureAccessKey::try_new(KEY).expect("it is Base64"));
    AzureAuthorizer::new(&credential, ACCOUNT).try_authorize(&mut request).expect("it has a key");
    let client = Timeouts::DEFAULT.connect(&ClientOptions::new().with_allow_http(true)).expect("the options are valid");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("it has descriptors");
    assert_eq!(runtime.block_on(client.execute(request)).expect("Azurite is up").status(), 201);
}

#[test]
#[ignore = "needs Azurite"]
fn azure_meets_the_contract_of_a_bucket() -> broker::remote::Result<()> {
    let (_azurite, endpoint) = Azurite::start();
    let bucket = open("az://data/p", &endpoint, KEY);
    assert_eq!(bucket.get("a", 1).map_err(|error| error.kind), Err(ErrorKind::Denied));
    assert!(check_access(&bucket, false, false).is_err_and(|why| why.contains("ContainerNotFound")));
    create_container(&endpoint);
    assert_eq!(check_access(&bucket, true, false), Ok(()));
    assert_eq!(bucket.get("a", 1).map_err(|error| error.kind), Err(ErrorKind::NotFound));
    assert_eq!(
        open("az://data/p", &endpoint, "b3RoZXI=").get("a", 1).map_err(|error| error.kind),
        Err(ErrorKind::Denied)
    );

    for length in [8 << 20, 10, 0] {
        let bytes = bytes::Bytes::from_iter((0..251).cycle().take(length));
        bucket.put("c=2e/a", bytes.clone())?;
        assert!(bucket.get("c=2e/a", u64::MAX)? == bytes);
        for (start, end) in [(0, 4), (3, 3), (5, 20), (11, 20)] {
            let mut read = Vec::new();
            bucket.get_range("c=2e/a", start as u64..end as u64, &mut |piece| {
                read.extend_from_slice(piece);
                Ok(())
            })?;
            assert_eq!(read, bytes[length.min(start)..length.min(end)]);
        }
    }

    // A batch deletes at most 256 blobs. Most of these do not exist.
    let keys = Vec::from_iter((0..300).map(|number| format!("d/{number:03}")));
    keys.iter().step_by(10).try_for_each(|key| bucket.put(key, bytes::Bytes::new()))?;
    assert_eq!(bucket.list_directories("")?, ["c=2e", "d"]);
    assert_eq!(list_range(&bucket, "d/110".."d/130"), ["d/110", "d/120"]);
    bucket.delete(&keys)?;
    bucket.delete(&["c=2e/a".to_owned()])?;
    assert!(bucket.list_directories("")?.is_empty());
    Ok(())
}
