//! Passes the first shard's metadata and queries to the mirror worker.

use super::ShardDriver;
use crate::runtime::mailbox::Mail;
use broker::{Shard, Ticket};
use bytes::Bytes;
use std::sync::Arc;

impl ShardDriver {
    /// Begins once the node has caught up: the snapshot that it starts from may have links that were paused or removed since.
    pub(super) fn publish_image(&self, shard: &Shard) {
        let mut published = self.published_image.borrow_mut();
        let is_new = match &*published {
            Some(image) => !Arc::ptr_eq(image, shard.image()),
            None => shard.follows_controller(),
        };
        if is_new {
            self.resources.mirror.publish(published.insert(shard.image().clone()));
        }
    }

    pub(super) fn query_mirror(&self, ticket: Ticket, query: Bytes, may_alter: bool) {
        let (port, mailbox) = (self.resources.mirror.clone(), self.mailbox(self.me).clone());
        let has_image = self.published_image.borrow().is_some();
        tokio::task::spawn_local(async move {
            let report = match has_image {
                true => port.query(query, may_alter).await,
                false => Err("this broker has no current metadata yet".to_owned()),
            };
            // The shard may have stopped.
            let _ = mailbox.send(Mail::MirrorReport { ticket, report });
        });
    }
}
