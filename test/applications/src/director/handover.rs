//! Takes the partitions from a worker, lets another finish them, and then lets the first one continue.

use super::Director;
use super::link::Link;
use crate::Result;
use crate::records::{Records, START};
use std::time::Duration;
use vltava_client::{PartitionIndex, Producer};

/// The time that a former owner gets to notice its loss, and then again to do harm.
const GRACE_TICKS: u32 = 5;
/// Bounds the input of a seed whose members never get ready.
const TRICKLES_MAX: u32 = 900;

impl Director<'_> {
    pub(super) async fn direct_handover(&mut self) -> Result {
        let (fault, producer) = (self.plan.get("fault"), &self.prepare_input().await?);
        match fault {
            "cut" | "all" => self.link = Some(Link::start(&self.site.bootstrap).await?),
            "deleted" => self.delete_unread(producer).await?,
            _ => {}
        }
        self.feed(producer, 0..Records::of(self.plan).count).await?;
        self.start(1)?;
        match fault {
            "partial" => self.reap(1).await.and_then(|()| self.start(2))?,
            "restart" | "rebalance" => self.interrupt_slow_keys().await?,
            "stall" | "suspend" | "cut" => self.replace(producer).await?,
            "all" => self.inflict_all(producer).await?,
            // A member that has skipped to the end may commit only after it has read something.
            "deleted" => {
                let has_moved = |it: &Self| it.committed.values().filter(|offset| **offset > START.next()).count();
                let count = self.plan.number::<usize>("partitions");
                self.trickle_until(producer, "a commit in each partition", |it| has_moved(it) == count).await?;
            }
            _ => {}
        }
        self.until_committed().await
    }

    /// Deletes the record at each committed offset, as retention would.
    async fn delete_unread(&mut self, producer: &Producer) -> Result {
        let count: i32 = self.plan.number("partitions");
        self.write(producer, -i64::from(count)..0, false).await?;
        let before = (0..count).map(|index| ((self.name.as_str().into(), PartitionIndex(index)), Some(START.next())));
        for (_, result) in self.admin.delete_records(before.collect()).await? {
            result.map_err(vltava_client::Error::from)?;
        }
        Ok(())
    }

    /// Moves partitions in which the other keys are far ahead of a slow one.
    async fn interrupt_slow_keys(&mut self) -> Result {
        let records = Records::of(self.plan);
        let is_ahead = |it: &Self| it.inputs.iter().all(|(id, ..)| records.is_slow(*id) || it.ended.contains(id));
        self.until("the records of the quick keys", is_ahead).await?;
        if self.plan.is("fault", "restart") {
            return self.close(1).await.and_then(|()| self.start(2));
        }
        self.start(2)?;
        self.until("member 2 to take over", |it| it.has_reported(2, "begin")).await?;
        self.command(1, "resume")
    }

    /// Member 1 loses its partitions in the middle of its work, with more records in its buffer.
    async fn replace(&mut self, producer: &Producer) -> Result {
        self.until("member 1 to park", |it| it.has_reported(1, "parked")).await?;
        let is_suspended = self.plan.is("fault", "suspend");
        if is_suspended {
            self.signal(1, "STOP")?;
        }
        self.set_link(false);
        self.start(2)?;
        self.until_committed().await?;
        self.event(format_args!("replaced 1"));
        // A group without members accepts commits from outsiders.
        if self.plan.is("successor", "leaves") {
            self.close(2).await?;
        }
        self.pass(GRACE_TICKS).await?;
        self.command(1, "resume")?;
        if is_suspended {
            self.signal(1, "CONT")?;
        }
        self.pass(GRACE_TICKS).await?;
        self.set_link(true);
        if self.plan.is("successor", "stays") {
            self.close(2).await?;
        }
        // The former owner must find its way back into the group.
        self.feed_more(producer, 24).await
    }

    /// Cuts off, suspends and kills three of four busy members, at a random point of their work.
    async fn inflict_all(&mut self, producer: &Producer) -> Result {
        (2..=4).try_for_each(|member| self.start(member))?;
        let are_busy = |it: &Self| (1..=4).all(|member| it.has_reported(member, "begin"));
        self.trickle_until(producer, "all members to work", are_busy).await?;
        self.feed_more(producer, 120).await?;
        tokio::time::sleep(Duration::from_millis(types::Rng::new(self.plan.seed).below(150))).await;
        self.set_link(false);
        self.signal(2, "STOP")?;
        self.kill(3).await?;
        self.feed_more(producer, 24).await?;
        self.until_committed().await?;
        self.set_link(true);
        self.signal(2, "CONT")?;
        self.feed_more(producer, 24).await?;
        self.close(4).await?;
        self.feed_more(producer, 24).await
    }

    async fn feed_more(&mut self, producer: &Producer, count: i64) -> Result {
        let first = self.inputs.last().map_or(0, |(id, ..)| id + 1);
        self.feed(producer, first..first + count).await
    }

    /// Writes a record to each partition in each tick.
    async fn trickle_until(&mut self, producer: &Producer, what: &str, is_done: impl Fn(&Self) -> bool) -> Result {
        for _ in 0..TRICKLES_MAX {
            if is_done(self) {
                break;
            }
            self.feed_more(producer, self.plan.number("partitions")).await?;
            self.tick().await?;
        }
        self.until(what, is_done).await
    }

    async fn pass(&mut self, ticks: u32) -> Result {
        for _ in 0..ticks {
            self.tick().await?;
        }
        Ok(())
    }

    async fn close(&mut self, member: u32) -> Result {
        self.command(member, "close")?;
        self.reap(member).await
    }

    fn signal(&mut self, member: u32, name: &str) -> Result {
        self.event(format_args!("signal {member} {name}"));
        Ok(self.members.get_mut(&member).ok_or("a member exited early")?.0.signal(name)?)
    }

    fn set_link(&self, is_up: bool) {
        if let Some(link) = &self.link {
            self.event(format_args!("link {}", if is_up { "up" } else { "down" }));
            link.set_up(is_up);
        }
    }
}
