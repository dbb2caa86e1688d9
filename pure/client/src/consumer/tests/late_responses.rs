//! A broker's response arrives after another broker has taken over the partition.

use super::*;

impl Fake {
    /// A consumer that has read `count` records from broker 1, and whose next request of `key` is not answered.
    fn having_read(count: i64, key: ApiKey) -> Fake {
        let mut fake = Fake::new(ConsumerOptions::default());
        fake.log = 0..count;
        fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
        fake.pass(50);
        assert_eq!(fake.poll(), Vec::from_iter(0..count));
        fake.ignored = Some(key);
        fake.pass(1000);
        fake
    }

    fn elect(&mut self, leader: i32, epoch: i32) {
        (self.leader, self.leader_epoch) = (leader, epoch);
        self.engine.cluster.refresh_soon(self.now().at);
        self.pass(1500);
    }

    /// Answers the waiting fetch as a former leader would, whose log ends at `end`.
    fn answer_fetch(&mut self, end: i64) {
        let Some((link, id, version, Request::Fetch(request))) = self.unanswered.take() else {
            panic!("no fetch waits")
        };
        let epoch = request.topics[0].partitions[0].current_leader_epoch;
        let current = (std::mem::replace(&mut self.log, 0..end), std::mem::replace(&mut self.leader_epoch, epoch));
        let response = self.fetch(link, &request, true).expect("it is due");
        (self.log, self.leader_epoch) = current;
        self.reply(link, id, version, &response);
    }
}

#[test]
fn records_that_an_unclean_election_has_discarded_are_not_returned_after_the_validation() {
    let mut fake = Fake::having_read(5, ApiKey::Fetch);
    fake.elect(2, 2);
    assert!(fake.requests().contains("OffsetForLeaderEpoch"));
    fake.answer_fetch(8);
    assert_eq!((fake.poll(), fake.engine.position(&partition_a0())), (vec![], Some(Offset(5))));
}

#[test]
fn records_of_a_deleted_topic_do_not_pass_for_those_of_its_successor() {
    let mut fake = Fake::having_read(0, ApiKey::Fetch);
    fake.recreations = 1;
    fake.elect(2, 1);
    fake.answer_fetch(3);
    assert_eq!((fake.poll(), fake.engine.position(&partition_a0())), (vec![], Some(Offset(0))));
}

#[test]
fn a_former_leader_does_not_reset_the_position() {
    let mut fake = Fake::having_read(5, ApiKey::Fetch);
    fake.engine.pause(fake.now(), &partition_a0(), true);
    fake.elect(2, 2);
    fake.log = 0..9;
    fake.answer_fetch(3);
    fake.engine.pause(fake.now(), &partition_a0(), false);
    fake.pass(1500);
    assert_eq!(fake.poll(), [5, 6, 7, 8]);
}

#[test]
fn a_validation_by_one_leader_does_not_count_for_the_next() {
    let mut fake = Fake::having_read(5, ApiKey::OffsetForLeaderEpoch);
    fake.elect(2, 2);
    let (link, id, version, request) = fake.unanswered.take().expect("it validates its position");
    let response = fake.respond(request);
    (fake.log, fake.epoch_end) = (0..7, 3);
    fake.elect(1, 3);
    fake.reply(link, id, version, &response);
    fake.pass(1500);
    assert_eq!(fake.poll(), [3, 4, 5, 6]);
}
