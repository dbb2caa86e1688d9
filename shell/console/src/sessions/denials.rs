//! The optional requests that the cluster has denied on a connection. A page that refreshes does not repeat them, which
//! would fill the audit log.

use std::cell::RefCell;
use std::collections::BTreeSet;

const DENIALS_MAX: usize = 256;
/// A group id can be much longer, and is then not remembered.
const NAME_BYTES_MAX: usize = 255;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    DescribeCluster,
    TopicConfigs(String),
    /// Reading the topics of this group.
    GroupRecords(String),
}

#[derive(Default)]
pub struct Denials(RefCell<BTreeSet<Denial>>);

impl Denials {
    pub fn contains(&self, denial: &Denial) -> bool {
        self.0.borrow().contains(denial)
    }

    pub fn insert(&self, denial: Denial) {
        let mut known = self.0.borrow_mut();
        let fits = match &denial {
            Denial::DescribeCluster => true,
            Denial::TopicConfigs(name) | Denial::GroupRecords(name) => {
                known.len() < DENIALS_MAX && name.len() <= NAME_BYTES_MAX
            }
        };
        if fits {
            known.insert(denial);
        }
    }
}
