//! The web console's HTTP API and its guards. `test/console` tests the pages in a browser.

mod api;
mod browser;
mod guards;
mod host_acls;
mod records;
mod schemas;
mod sign_in;
mod standalone;

use crate::security::node::{Node, wait};
use browser::Browser;

const PLAINTEXT: &str = "listeners=PLAINTEXT://ADDRESS\n";
const HTTP: &str = "vltava.http.listen=127.0.0.1:0\n";

/// A broker, and a client of its console.
fn start(settings: &[&str]) -> (Node, Browser) {
    let node = Node::started(&[&[HTTP], settings].concat());
    let browser = Browser::at(&printed_url(&node));
    (node, browser)
}

fn printed_url(node: &Node) -> String {
    let url = || Some(node.read("out").split_once("web console: ")?.1.split_once('\n')?.0.to_owned());
    wait("the console's URL", || url().is_some());
    url().expect("it was printed")
}
