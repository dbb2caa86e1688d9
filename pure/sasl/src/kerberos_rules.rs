//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name, with Kafka's semantics.

use crate::ssl_principal_rules::{Case, Piece, UnknownGroup, compile, pieces, replace};
use regex_lite::Regex;

const SYNTAX: &str = "expected DEFAULT or RULE:[COUNT:FORMAT](PATTERN)s/FROM/TO/g/L, where all after ] is optional";

/// The first matching rule applies.
#[derive(Debug)]
pub struct KerberosRules {
    default_realm: String,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    /// The first component of a principal in the default realm.
    Default,
    Custom(Custom),
}

#[derive(Debug)]
struct Custom {
    components: usize,
    format: String,
    filter: Option<Regex>,
    substitution: Option<Substitution>,
    case: Option<Case>,
}

#[derive(Debug)]
struct Substitution {
    from: Regex,
    to: Vec<Piece>,
    count: usize,
}

impl KerberosRules {
    /// Parses comma-separated rules.
    pub fn parse(text: &str, default_realm: &str) -> Result<KerberosRules, String> {
        let rules = text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(|rule| match rule {
            "DEFAULT" => Ok(Rule::Default),
            _ => Custom::parse(rule).map(Rule::Custom).map_err(|why| format!("invalid rule {rule}: {why}")),
        });
        Ok(KerberosRules { default_realm: default_realm.to_owned(), rules: rules.collect::<Result<_, _>>()? })
    }

    /// The user name of `NAME@REALM` or `NAME/HOST@REALM`.
    pub fn user(&self, principal: &str) -> Result<String, String> {
        let malformed = || format!("principal {principal:?} is neither NAME@REALM nor NAME/HOST@REALM");
        let (name, realm) = principal.split_once('@').ok_or_else(malformed)?;
        let parts: Vec<&str> = [realm].into_iter().chain(name.splitn(2, '/')).collect();
        if parts.iter().any(|part| part.contains(['/', '@'])) {
            return Err(malformed());
        }
        for rule in &self.rules {
            let user = match rule {
                Rule::Default => (realm == self.default_realm).then(|| parts[1].to_owned()),
                Rule::Custom(rule) => rule.apply(&parts)?,
            };
            match user {
                Some(user) if user.contains(['/', '@']) => {
                    return Err(format!("principal {principal:?} maps to {user:?}, which must not contain / or @"));
                }
                Some(user) => return Ok(user),
                None => {}
            }
        }
        Err(format!("no rule matches principal {principal:?}"))
    }
}

impl Custom {
    fn parse(rule: &str) -> Result<Custom, String> {
        let (head, mut rest) = rule.strip_prefix("RULE:[").and_then(|rest| rest.split_once(']')).ok_or(SYNTAX)?;
        let (count, format) = head.split_once(':').ok_or(SYNTAX)?;
        let components = count.parse().ok().filter(|_| !count.starts_with('+')).ok_or(SYNTAX)?;
        let (mut filter, mut substitution) = (None, None);
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            compile(pattern)?;
            (filter, rest) = (Some(compile(&format!("^(?:{pattern})$"))?), after);
        }
        if let ["s", from, to, after] = rest.splitn(4, '/').collect::<Vec<_>>()[..] {
            let from = compile(from)?;
            let to = pieces(to, from.captures_len() - 1, UnknownGroup::Error)?;
            let (count, after) = after.strip_prefix('g').map_or((1, after), |after| (usize::MAX, after));
            (substitution, rest) = (Some(Substitution { from, to, count }), after);
        }
        let case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => None,
            "L" => Some(Case::Lower),
            "U" => Some(Case::Upper),
            _ => return Err(SYNTAX.to_owned()),
        };
        Ok(Custom { components, format: format.to_owned(), filter, substitution, case })
    }

    /// `parts` are the realm and then the components.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, String> {
        if parts.len() - 1 != self.components {
            return Ok(None);
        }
        let mut fragments = self.format.split('$');
        let mut name = fragments.next().unwrap_or_default().to_owned();
        for fragment in fragments {
            let (index, text) = fragment.split_at(fragment.bytes().take_while(u8::is_ascii_digit).count());
            let part = index.parse().ok().and_then(|index: usize| parts.get(index).copied());
            name.extend([part.ok_or_else(|| format!("${index} in format {} names no component", self.format))?, text]);
        }
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return Ok(None);
        }
        if let Some(Substitution { from, to, count }) = &self.substitution {
            name = replace(&name, from, to, *count);
        }
        Ok(Some(Case::apply(self.case, name)))
    }
}
