//! Arguments of the form `KIND[:NAME]`, which select resources or accept a risk for them.

use std::str::FromStr;

types::named_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Section {
        Defaults = "defaults",
        Topics = "topics",
        /// The overrides of declared topics.
        Config = "config",
        Users = "users",
        Acls = "acls",
        Quotas = "quotas",
        Schemas = "schemas",
    }
}

types::named_enum! {
    /// A consequence that the user must accept explicitly.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Risk {
        Delete = "delete",
        DataLoss = "data-loss",
        Repartition = "repartition",
        Durability = "durability",
        Unprotect = "unprotect",
        Exposure = "exposure",
        Lockout = "lockout",
        Import = "import",
    }
}

#[derive(Clone, Debug)]
pub struct Scoped<K> {
    pub kind: K,
    /// A name, or a prefix followed by `*`.
    pattern: String,
}

pub type Selector = Scoped<Section>;
pub type Allowance = Scoped<Risk>;

impl<K: Copy + PartialEq> Scoped<K> {
    pub fn all(kind: K) -> Scoped<K> {
        Scoped { kind, pattern: "*".to_owned() }
    }

    pub(crate) fn exact_name(&self) -> Option<&str> {
        Some(self.pattern.as_str()).filter(|it| !it.ends_with('*'))
    }

    pub(crate) fn covers(&self, kind: K, name: &str) -> bool {
        self.kind == kind && self.pattern.strip_suffix('*').map_or(self.pattern == name, |it| name.starts_with(it))
    }

    fn parse(text: &str, kinds: &[K], name: fn(K) -> &'static str) -> Result<Scoped<K>, String> {
        let (kind, pattern) = text.split_once(':').unwrap_or((text, "*"));
        let Some(&kind) = kinds.iter().find(|it| name(**it) == kind) else {
            return Err(format!("expected one of {}", Vec::from_iter(kinds.iter().copied().map(name)).join(", ")));
        };
        if pattern.is_empty() {
            return Err("expected a name after the colon".to_owned());
        }
        Ok(Scoped { kind, pattern: pattern.to_owned() })
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Selector, String> {
        let Scoped { kind, pattern } = Scoped::parse(text, &Section::ALL, Section::name)?;
        match kind {
            Section::Acls if pattern != "*" => {
                Ok(Scoped { kind, pattern: operations::acl::principal(&pattern).to_string() })
            }
            Section::Quotas if pattern != "*" && !pattern.contains('=') => {
                Err(format!("name the entity's type, as in quotas:user={pattern}"))
            }
            _ => Ok(Scoped { kind, pattern }),
        }
    }
}

impl FromStr for Allowance {
    type Err = String;

    fn from_str(text: &str) -> Result<Allowance, String> {
        // Left in a pipeline, it would turn a lost file into lost topics.
        if text == Risk::Delete.name() {
            return Err("name what may be deleted, as in delete:orders or 'delete:test.*'".to_owned());
        }
        Scoped::parse(text, &Risk::ALL, Risk::name)
    }
}
