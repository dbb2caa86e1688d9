//! The definition of a setting (name, type, default, valid values, status) and the parsing of its values.

use std::fmt::{Debug, UpperExp};
use types::Text;

/// The type of a value, as DescribeConfigs numbers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Kind {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

impl Kind {
    /// The `config_type` of DescribeConfigs.
    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// The valid values of a setting, within its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Valid {
    Any,
    AtLeast(i64),
    /// Any number but 0; a negative one means no limit.
    NotZero,
    Between(i64, i64),
    /// 1 to 9, or -1 for the codec's own default.
    GzipLevel,
    Fraction(f64, f64),
    OneOf(&'static [&'static str]),
    OneOfIgnoringCase(&'static [&'static str]),
    /// Every element of the list is one of these.
    ListOf(&'static [&'static str]),
    NotEmpty,
    /// `*`, or `partition:broker` pairs.
    ThrottledReplicas,
    /// `earliest`, `latest` or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
    /// `address:count` pairs.
    Counts,
    /// `selector=pattern` pairs that select clients (KIP-714).
    ClientMatch,
    /// `CIDR:rack` pairs.
    Networks,
}

/// When a changed broker configuration takes effect (KIP-226).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// After a restart.
    ReadOnly,
    /// Dynamically, per broker.
    PerBroker,
    /// Dynamically, per broker or cluster-wide.
    ClusterWide,
}

/// Whether this release implements the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Active,
    /// Validated, stored and described, without effect.
    NotActive {
        why: &'static str,
        impact: Impact,
    },
}

/// What it means for an operator that an inactive setting is not at its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impact {
    /// It only tunes the Java broker, or matters only together with something that Vltava rejects at startup.
    None,
    /// Kafka would behave differently. The reason says what Vltava does instead.
    ChangesBehavior,
}

/// Why settings have no effect.
#[derive(Clone, Copy)]
pub(super) struct Reason {
    pub why: &'static str,
    pub impact: Impact,
}

/// The default of a configuration that has none.
pub(super) const NULL: &str = "null";

/// One configuration of one kind of resource.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub name: &'static str,
    pub kind: Kind,
    /// The default in the table: Kafka's, or Vltava's for a setting that Kafka lacks; `NULL` for none. `OUR_DEFAULTS`
    /// may override it, so `default()` has the one that applies.
    pub(super) kafka_default: &'static str,
    pub valid: Valid,
    pub mode: UpdateMode,
    pub status: Status,
    pub doc: &'static str,
    /// DescribeConfigs returns it only if it is requested by name, or set on the described topic.
    pub internal: bool,
    /// Kafka has it from 4.4, so a node of an earlier Kafka release does not know it.
    pub(crate) is_since_kafka_4_4: bool,
    /// For a topic setting, the name of the broker setting that is derived from it and provides its default.
    pub broker_default: Option<&'static str>,
    /// A list that must not be empty if it is set.
    needs_element: bool,
}

macro_rules! constructors {
    ($($name:ident = $kind:ident),*) => {
        $(pub(super) const fn $name(name: &'static str, default: &'static str) -> Definition {
            Definition {
                name,
                kind: Kind::$kind,
                kafka_default: default,
                valid: Valid::Any,
                mode: UpdateMode::ReadOnly,
                status: Status::Active,
                doc: "",
                internal: false,
                is_since_kafka_4_4: false,
                broker_default: None,
                needs_element: false,
            }
        })*
    };
}

constructors!(
    boolean = Boolean,
    string = String,
    int = Int,
    short = Short,
    long = Long,
    double = Double,
    list = List,
    class = Class,
    password = Password
);

impl Definition {
    pub(super) const fn doc(mut self, doc: &'static str) -> Definition {
        self.doc = doc;
        self
    }

    pub(super) const fn inactive(mut self, Reason { why, impact }: Reason) -> Definition {
        self.status = Status::NotActive { why, impact };
        self.doc = why;
        self
    }

    pub(super) const fn at_least(mut self, low: i64) -> Definition {
        self.valid = Valid::AtLeast(low);
        self
    }

    pub(super) const fn between(mut self, low: i64, high: i64) -> Definition {
        self.valid = Valid::Between(low, high);
        self
    }

    pub(super) const fn valid(mut self, valid: Valid) -> Definition {
        self.valid = valid;
        self
    }

    pub(super) const fn cluster_wide(mut self) -> Definition {
        self.mode = UpdateMode::ClusterWide;
        self
    }

    pub(super) const fn per_broker(mut self) -> Definition {
        self.mode = UpdateMode::PerBroker;
        self
    }

    pub(super) const fn internal(mut self) -> Definition {
        self.internal = true;
        self
    }

    pub(super) const fn since_kafka_4_4(mut self) -> Definition {
        self.is_since_kafka_4_4 = true;
        self
    }

    /// Also defines a cluster-wide broker setting of this name, with the same type, default, valid values and description.
    pub(super) const fn broker_default(mut self, name: &'static str) -> Definition {
        self.broker_default = Some(name);
        self
    }

    pub(super) const fn needs_element(mut self) -> Definition {
        self.needs_element = true;
        self
    }

    /// The default from `OUR_DEFAULTS`, or else Kafka's.
    #[must_use]
    pub const fn default(&self) -> Option<&'static str> {
        let (mut value, mut rest) = (self.kafka_default, super::OUR_DEFAULTS);
        while let [ours, others @ ..] = rest {
            if is_same(ours.name, self.name) {
                value = ours.value;
            }
            rest = others;
        }
        if is_same(value, NULL) { None } else { Some(value) }
    }

    /// Whether the value is a secret, which DescribeConfigs never returns.
    #[must_use]
    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// Parses a new value. Stricter than `parse`, which also accepts what an earlier release stored.
    pub fn accept(&self, given: &str) -> Result<Value, String> {
        if self.kind == Kind::List {
            let is_empty = given.trim().is_empty();
            if is_empty && self.needs_element {
                return Err(format!("Configuration '{}' must not be empty", self.name));
            }
            let may_have_gaps = self.valid == Valid::ThrottledReplicas;
            if !is_empty && !may_have_gaps && given.split(',').any(|word| word.trim().is_empty()) {
                return Err(self.refuse(given, "List elements must not be empty"));
            }
        }
        self.parse(given)
    }

    /// Parses and validates a value. The error is a message for the user, in Kafka's wording.
    pub fn parse(&self, given: &str) -> Result<Value, String> {
        let given = given.trim();
        let value = match self.kind {
            Kind::Boolean if given.eq_ignore_ascii_case("true") => Value::Boolean(true),
            Kind::Boolean if given.eq_ignore_ascii_case("false") => Value::Boolean(false),
            Kind::Boolean => return Err(self.refuse(given, "expected true or false")),
            Kind::Int => Value::Integer(self.number::<i32>(given)?.into()),
            Kind::Short => Value::Integer(self.number::<i16>(given)?.into()),
            Kind::Long => Value::Integer(self.number::<i64>(given)?),
            Kind::Double => Value::Real(self.number::<f64>(given)?),
            Kind::List => Value::List(elements(given)),
            Kind::String | Kind::Class | Kind::Password => Value::Text(Text::from(given)),
        };
        self.check(given, &value)?;
        Ok(value)
    }

    /// Normalizes a value as Kafka reports it: `false` for `FALSE`, `1.0` for `1`.
    pub(super) fn canonical(&self, given: &Text) -> Text {
        match self.parse(given) {
            Ok(Value::Boolean(value)) => Text::from_static(if value { "true" } else { "false" }),
            Ok(Value::Integer(value)) => Text::from(value.to_string()),
            Ok(Value::Real(value)) => Text::from(java_float(value)),
            Ok(Value::List(words)) => Text::from(words.iter().map(Text::as_str).collect::<Vec<_>>().join(",")),
            Ok(Value::Text(_)) | Err(_) => given.clone(),
        }
    }

    fn number<T: std::str::FromStr>(&self, given: &str) -> Result<T, String> {
        // Kafka's name for the type is the variant's name in upper case.
        let kind = format!("{:?}", self.kind).to_uppercase();
        given.parse().map_err(|_| self.refuse(given, &format!("Not a number of type {kind}")))
    }

    fn refuse(&self, given: &str, reason: &str) -> String {
        format!("Invalid value {given} for configuration {}: {reason}", self.name)
    }

    fn check(&self, given: &str, value: &Value) -> Result<(), String> {
        let refuse = |reason: &str| Err(self.refuse(given, reason));
        let range = |low: f64, high: f64, at: f64| {
            let reason = if at.is_nan() {
                "Value must be a number".to_owned()
            } else if at < low {
                format!("Value must be at least {low}")
            } else if at > high {
                format!("Value must be no more than {high}")
            } else {
                return Ok(());
            };
            refuse(&reason)
        };
        match (self.valid, value) {
            (Valid::AtLeast(low) | Valid::Between(low, _), Value::Integer(at)) if *at < low => {
                refuse(&format!("Value must be at least {low}"))
            }
            (Valid::NotZero, Value::Integer(0)) => refuse("Value must be at least 1, or -1 for no limit"),
            (Valid::Between(_, high), Value::Integer(at)) if *at > high => {
                refuse(&format!("Value must be no more than {high}"))
            }
            (Valid::GzipLevel, Value::Integer(at)) if *at != -1 && !(1..=9).contains(at) => {
                refuse("Value must be between 1 and 9 or equal to -1")
            }
            (Valid::Fraction(low, high), Value::Real(at)) => range(low, high, *at),
            (Valid::Any, Value::Real(at)) => range(f64::NEG_INFINITY, f64::INFINITY, *at),
            (Valid::OneOf(known), Value::Text(text)) if !known.contains(&text.as_str()) => {
                refuse(&format!("String must be one of: {}", known.join(", ")))
            }
            (Valid::OneOfIgnoringCase(known), Value::Text(text))
                if !known.iter().any(|word| word.eq_ignore_ascii_case(text)) =>
            {
                let known = known.join(", ");
                refuse(&format!("String must be one of (case insensitive): {known}"))
            }
            (Valid::ListOf(known), Value::List(words)) => {
                match words.iter().find(|word| !known.contains(&word.as_str())) {
                    Some(word) => Err(self.refuse(word, &format!("String must be one of: {}", known.join(", ")))),
                    None => Ok(()),
                }
            }
            (Valid::NotEmpty, Value::Text(text)) if text.is_empty() => refuse("String must be non-empty"),
            (Valid::ThrottledReplicas, Value::List(words)) if !are_throttled_replicas(words) => {
                let shape = "'*' or a comma-separated list of PARTITION:BROKER";
                Err(self.refuse(&format!("[{given}]"), &format!("{} must be {shape}", self.name)))
            }
            (Valid::OffsetReset, Value::Text(text)) if super::OffsetReset::parse(text).is_none() => {
                refuse("the strategy must be latest, earliest or by_duration:PnDTnHnMn.nS")
            }
            (Valid::Counts, Value::Text(text)) => match split(text).find(|pair| !is_count(pair)) {
                Some(pair) => refuse(&format!("`{pair}` is not ADDRESS:COUNT")),
                None => Ok(()),
            },
            (Valid::Networks, Value::List(words)) => {
                crate::racks::check_networks(words).map_err(|why| self.refuse(given, &why))
            }
            (Valid::ClientMatch, Value::List(words)) => crate::telemetry::check_patterns(words),
            _ => Ok(()),
        }
    }
}

/// `==` for constants.
pub(super) const fn is_same(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.as_bytes(), other.as_bytes());
    while let ([first, rest @ ..], [second, others @ ..]) = (one, other) {
        if *first != *second {
            return false;
        }
        (one, other) = (rest, others);
    }
    matches!((one, other), ([], []))
}

/// Formats a number as Java's `Double.toString` and `Float.toString` do.
pub fn java_float<T: Copy + Debug + UpperExp + Into<f64>>(value: T) -> String {
    let size = value.into().abs();
    if size == 0.0 || !size.is_finite() || (1e-3..1e7).contains(&size) {
        return format!("{value:?}").replace("inf", "Infinity");
    }
    let text = format!("{value:E}");
    if text.contains('.') { text } else { text.replacen('E', ".0E", 1) }
}

/// The elements of a list as Kafka splits it.
pub(crate) fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Like `split`, without duplicates.
fn elements(list: &str) -> Vec<Text> {
    let mut elements: Vec<Text> = Vec::new();
    for word in split(list) {
        if !elements.iter().any(|known| *known == *word) {
            elements.push(Text::from(word));
        }
    }
    elements
}

fn are_throttled_replicas(words: &[Text]) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_digit());
    let is_pair =
        |word: &Text| word.split_once(':').is_some_and(|(partition, broker)| is_number(partition) && is_number(broker));
    matches!(words, [star] if star == "*") || words.iter().all(is_pair)
}

fn is_count(pair: &str) -> bool {
    let is_host = |symbol: char| symbol.is_ascii_alphanumeric() || "._-:%[]".contains(symbol);
    pair.rsplit_once(':').is_some_and(|(host, count)| {
        !host.is_empty() && host.chars().all(is_host) && count.parse::<i32>().is_ok_and(|count| count >= 0)
    })
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Boolean(bool),
    Integer(i64),
    Real(f64),
    Text(Text),
    List(Vec<Text>),
}
