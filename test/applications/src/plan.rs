//! What a seed decides: the application's code, its client options, and the faults that it meets.

use std::fmt;
use types::Rng;

/// Seeds repeat in rounds: this many draw a producer or a group, and then each of the [`HANDOVERS`] has one.
const DRAWN: u64 = 80;
pub const ROUND: u64 = DRAWN + HANDOVERS.len() as u64;

/// The ways in which a worker stops being the owner, and the defaults that decide what the next one reads.
const HANDOVERS: &[&str] = &[
    "fault=unclosed api=send",
    "fault=partial api=poll ending=close",
    "fault=partial api=stream ending=close",
    "fault=restart api=process",
    "fault=rebalance api=process",
    "fault=stall api=poll",
    "fault=stall api=stream",
    "fault=stall api=process",
    "fault=stall api=transform metadata=late static=no",
    "fault=suspend api=stream",
    "fault=suspend api=partitions",
    "fault=suspend api=process",
    "fault=suspend api=transform metadata=late",
    "fault=cut api=poll commit=auto",
    "fault=cut api=stream",
    "fault=cut api=partitions",
    "fault=cut api=process batch=no",
    "fault=cut api=transform metadata=late",
    "fault=all api=transform metadata=late",
    "fault=deleted api=poll",
    "fault=deleted api=process",
    "fault=aborted api=poll input=transactions",
    "fault=partial api=poll ending=drop",
    "fault=stall api=transform metadata=early",
    "fault=stall api=transform metadata=late static=yes",
    "fault=stall api=poll commit=sync",
    "fault=cut api=poll commit=sync",
    "fault=stall api=transform call=processor",
    "fault=suspend api=transform call=processor",
    "fault=cut api=transform call=processor",
    "fault=all api=transform call=processor",
    "fault=cut api=process batch=5",
];

/// Named choices. Those with a dot in their name, `acks` and `retries` are options of the client under test.
#[derive(Clone, Default)]
pub struct Plan {
    pub seed: u64,
    choices: Vec<Choice>,
}

#[derive(Clone)]
struct Choice {
    name: &'static str,
    value: &'static str,
    #[cfg_attr(not(test), expect(dead_code, reason = "only the test of coverage reads it"))]
    among: &'static str,
}

impl Plan {
    pub fn new(seed: u64) -> Plan {
        let mut plan = Plan { seed, choices: Vec::new() };
        let handover = (DRAWN..).zip(HANDOVERS).find(|(index, _)| *index == seed % ROUND);
        plan.draw_if(handover.is_some(), "role", "handover", "producer*2 consumer*3");
        plan.draw("runtime", "current-thread*2 multi-thread*2 none");
        if let Some((_, scenario)) = handover {
            plan.handover(scenario);
            return plan;
        }
        plan.draw("cancel", "never timer anywhere");
        plan.draw("load", "light*24 bulk");
        match (plan.get("role"), plan.get("load")) {
            ("producer", "bulk") => plan.bulk_producer(),
            ("producer", _) => plan.producer(),
            (_, "bulk") => plan.bulk_consumer(),
            _ => plan.consumer(),
        }
        plan
    }

    fn producer(&mut self) {
        self.draw("api", "send join_all buffered tasks callback*2 typed try_send blocking");
        self.draw_if(self.is("api", "callback"), "callback", "quick blocking panicking*2", "");
        self.draw("network", "sound slow cuts");
        self.draw("partitions", "1 3");
        self.draw("keys", "0 1 12");
        self.draw("acks", "all*3 1 0");
        self.draw_if(self.is("acks", "all"), "enable.idempotence", "true*4 false", "false");
        let is_idempotent = self.is("enable.idempotence", "true");
        self.draw_if(is_idempotent && !self.is("api", "blocking"), "transactions", "no yes", "no");
        let may_fail = self.is("transactions", "no");
        self.draw_if(may_fail, "max.block.ms", "600000*5 20", "600000");
        self.draw_if(may_fail, "delivery.timeout.ms", "600000*5 300", "600000");
        self.draw_if(self.is("delivery.timeout.ms", "300"), "request.timeout.ms", "200", "120000");
        self.draw("retries", "1000 2147483647");
        self.draw("linger.ms", "0 5 50");
        self.draw("batch.size", "0 600 16384");
        self.draw_if(self.is("batch.size", "16384"), "buffer.memory", "20000 33554432", "4096*2 33554432");
        self.draw("max.request.size", "4096 1048576");
        self.draw("max.in.flight.requests.per.connection", "1 2 5*2");
        self.draw("compression.type", "none gzip snappy lz4 zstd");
        self.draw("partitioner", "default*3 class custom librdkafka");
        let classes = "RoundRobinPartitioner UniformStickyPartitioner";
        self.draw_if(self.is("partitioner", "class"), "partitioner.class", classes, "");
        if self.is("partitioner", "default") {
            self.draw("partitioner.ignore.keys", "false*2 true");
            self.draw("partitioner.rack.aware", "false true");
            self.draw("client.rack", "a");
        }
    }

    /// Sends far more than its buffer holds, while the broker does not read.
    fn bulk_producer(&mut self) {
        self.draw("api", "send callback");
        self.draw("acks", "0*3 1 all");
        self.fix("network=paused partitions=3 keys=12 buffer.memory=1048576 send.buffer.bytes=65536");
        self.fix("max.block.ms=600000 delivery.timeout.ms=600000 request.timeout.ms=120000");
    }

    fn consumer(&mut self) {
        self.draw("api", "poll*3 stream*2 partitions*2 typed transform process*4 blocking");
        self.draw_if(self.is("api", "transform"), "call", "manual*2 processor", "");
        self.draw("network", "sound*2 slow cuts");
        self.draw("partitions", "1 4*3");
        self.draw("keys", "12");
        self.draw("input", "plain*2 transactions");
        self.draw_if(
            self.is("call", "processor"),
            "isolation.level",
            "read_committed",
            "read_uncommitted read_committed",
        );
        self.draw("max.poll.records", "1 7 500*2");
        self.draw("max.partition.fetch.bytes", "700 1048576");
        self.draw("handler", "quick slow*3 blocking stalling panicking*2");
        self.fix("request.timeout.ms=120000 default.api.timeout.ms=120000");
        self.membership();
        self.offsets();
        if self.is("api", "process") {
            self.draw("limit", "1 4 64");
            self.draw("buffer", "2000 1048576");
            self.draw("policy", "unused*2 skip retry stop");
            self.draw("batch", "no*2 5");
        }
    }

    fn membership(&mut self) {
        let with_pending_stream = "single*3 join leave restart kill drop resubscribe*2 idle*2";
        self.draw_if(
            self.is("api", "poll stream"),
            "group",
            with_pending_stream,
            "single*2 join leave restart kill*2 drop",
        );
        match (self.get("api"), self.get("group")) {
            ("blocking" | "transform", _) => self.draw("subscription", "topics"),
            (_, "single") => self.draw("subscription", "assign*2 topics pattern topics"),
            _ => self.draw("subscription", "topics*7 pattern"),
        }
        self.draw_if(self.is("subscription", "assign"), "static", "no", "no*4 yes");
        self.draw("max.poll.interval.ms", "120000 300000");
        self.draw("group.protocol", "classic consumer");
        if self.is("group.protocol", "consumer") {
            return self.draw("group.remote.assignor", "uniform range");
        }
        self.draw("partition.assignment.strategy", "range,cooperative-sticky roundrobin sticky cooperative-sticky*2");
        let never_expires = self.is("group", "single join") && !self.is("network", "cuts") && self.is("static", "no");
        self.draw_if(never_expires && self.is("handler", "quick slow blocking"), "session.timeout.ms", "45000", "6000");
        self.draw("heartbeat.interval.ms", "500");
    }

    fn offsets(&mut self) {
        let commits = match self.get("api") {
            "transform" => "transaction",
            "partitions" => "auto stored",
            "process" => "auto processor",
            "blocking" => "auto sync",
            _ => "auto*2 stored sync offsets async",
        };
        self.draw("commit", commits);
        self.draw_if(self.is("commit", "auto stored"), "enable.auto.commit", "true", "false");
        self.draw("auto.commit.interval.ms", "100*2 5000");
        let listens = !self.is("api", "blocking transform") && !self.is("subscription", "assign");
        self.draw_if(listens, "listener", "none committing slow*2 blocking panicking pausing", "none");
        self.draw_if(!self.is("listener", "none"), "form", "trait closure", "");
        self.draw_if(self.is("listener", "none"), "start", "reset committed", "reset committed listener*2");
        let is_plain = self.is("start", "reset") && self.is("api", "blocking transform process");
        self.draw_if(
            is_plain,
            "auto.offset.reset",
            "earliest by_duration:PT1H",
            "earliest by_duration:PT1H latest*2 none",
        );
    }

    /// Has a backlog in many partitions, while its handlers wait.
    fn bulk_consumer(&mut self) {
        self.draw("api", "partitions*2 process stream");
        self.fix(
            "network=sound partitions=96 keys=96 handler=late group=single listener=none commit=auto start=committed",
        );
        self.fix("limit=64 buffer=1048576 fetch.max.bytes=1048576 max.partition.fetch.bytes=262144");
    }

    /// Leaves `auto.offset.reset` and `isolation.level` at the client's defaults.
    fn handover(&mut self, scenario: &'static str) {
        self.fix(scenario);
        self.fix("network=sound partitions=4 keys=12");
        if self.is("api", "send") {
            return;
        }
        self.fix("start=committed limit=8 max.poll.records=7 auto.commit.interval.ms=100");
        self.draw_if(self.is("fault", "stall"), "max.poll.interval.ms", "6000", "120000");
        self.draw("group.protocol", "classic consumer");
        if self.is("group.protocol", "classic") {
            self.draw("partition.assignment.strategy", "range cooperative-sticky");
            self.fix("session.timeout.ms=6000 heartbeat.interval.ms=500");
        }
        let is_replaced = self.is("fault", "stall suspend cut");
        let commits = if is_replaced && self.is("api", "poll stream") { "auto sync" } else { "auto" };
        self.draw_if(self.is("api", "transform"), "commit", "transaction", commits);
        self.draw_if(self.is("commit", "auto"), "enable.auto.commit", "true", "false");
        self.draw_if(is_replaced && self.is("api", "process"), "batch", "no 5", "");
        self.draw_if(is_replaced, "successor", "stays leaves", "");
        self.draw_if(is_replaced, "static", "no*3 yes", "");
    }

    /// Chooses among words, of which `word*3` has three times the weight. Each name has its own random number, so that a
    /// new choice leaves the others as they are. An earlier choice of the name stands.
    fn draw(&mut self, name: &'static str, among: &'static str) {
        if !self.get(name).is_empty() {
            return;
        }
        let values = Vec::from_iter(weighted(among));
        let random = name.bytes().fold(self.seed, |state, byte| Rng::new(state).next_u64() ^ u64::from(byte));
        let index = usize::try_from(Rng::new(random).below(values.len() as u64)).expect("it is below a length");
        self.choices.extend(values.get(index).map(|value| Choice { name, value, among }));
    }

    fn draw_if(&mut self, condition: bool, name: &'static str, among: &'static str, otherwise: &'static str) {
        self.draw(name, if condition { among } else { otherwise });
    }

    fn fix(&mut self, pairs: &'static str) {
        pairs.split(' ').filter_map(|pair| pair.split_once('=')).for_each(|(name, value)| self.draw(name, value));
    }

    /// Empty if the choice does not apply to this seed.
    pub fn get(&self, name: &str) -> &'static str {
        self.choices.iter().find(|choice| choice.name == name).map_or("", |choice| choice.value)
    }

    /// Whether the choice is one of these words.
    pub fn is(&self, name: &str, values: &str) -> bool {
        let chosen = self.get(name);
        values.split(' ').any(|value| value == chosen)
    }

    pub fn number<N: std::str::FromStr + Default>(&self, name: &str) -> N {
        self.get(name).parse().unwrap_or_default()
    }

    pub fn options(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.choices
            .iter()
            .map(|it| (it.name, it.value))
            .filter(|(name, _)| name.contains('.') || ["acks", "retries"].contains(name))
    }
}

fn weighted(words: &str) -> impl Iterator<Item = &str> {
    words.split_whitespace().flat_map(|word| {
        let (value, weight) = word.split_once('*').unwrap_or((word, "1"));
        std::iter::repeat_n(value, weight.parse().expect("a weight is a number"))
    })
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.choices.iter().try_for_each(|choice| write!(f, " {}={}", choice.name, choice.value))
    }
}

#[cfg(test)]
impl From<&'static str> for Plan {
    fn from(pairs: &'static str) -> Plan {
        let mut plan = Plan::default();
        plan.fix(pairs);
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::{Plan, weighted};
    use crate::options::GATE;

    fn is_in_gate(wanted: &[(&str, &str)]) -> bool {
        static PLANS: std::sync::LazyLock<Vec<Plan>> = std::sync::LazyLock::new(|| GATE.map(Plan::new).collect());
        PLANS.iter().any(|plan| wanted.iter().all(|(name, value)| plan.is(name, value)))
    }

    #[test]
    fn the_gate_draws_every_value() {
        let mut all = std::collections::BTreeSet::new();
        for plan in (0..1000).map(Plan::new) {
            for choice in plan.choices.iter().filter(|choice| choice.name != "role") {
                all.extend(weighted(choice.among).map(|value| [("role", plan.get("role")), (choice.name, value)]));
            }
        }
        all.extend([("acks", "0"), ("api", "partitions")].map(|choice| [("load", "bulk"), choice]));
        all.extend([[("api", "process"), ("group", "kill")]]);
        all.retain(|wanted| !is_in_gate(wanted));
        assert!(all.is_empty(), "no seed in {GATE:?} draws {all:?}");
    }

    #[test]
    fn the_gate_sets_every_option_in_the_guides() {
        let guides = [include_str!("../../../docs/producer.md"), include_str!("../../../docs/consumer.md")].concat();
        // These name something, so the application sets them itself.
        let mut set = vec!["bootstrap.servers", "group.id", "group.instance.id", "transactional.id"];
        // It derives this one from the plan's fault.
        set.push("transaction.timeout.ms");
        GATE.for_each(|seed| set.extend(Plan::new(seed).options().map(|(name, _)| name)));
        let names = vltava_client::definitions(vltava_client::PRODUCER | vltava_client::CONSUMER).map(|it| it.name);
        let is_in_guides = |name: &&str| guides.split(['`', '"', '=']).any(|word| word == *name);
        let missing = Vec::from_iter(names.filter(is_in_guides).filter(|name| !set.contains(name)));
        assert!(missing.is_empty(), "no plan sets {missing:?}");
    }
}
