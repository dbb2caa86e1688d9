//! Compiles a pattern with `regex`, or with `fancy-regex` if it needs backtracking. `jsonschema-regex` translates ECMA 262 for them.

use jsonschema_regex::{RepeatedClass, Search, search_form, to_rust_regex, to_standard_regex};

/// The limit of the cache that matching fills.
pub const CACHE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    Ecma262,
    /// The pattern is passed to the engine unchanged.
    Engine,
}

pub enum Engine {
    /// A pattern such as `^[a-z]{1,500}$` needs no automaton.
    Counted(RepeatedClass),
    Linear(regex::Regex),
    Backtracking(fancy_regex::Regex),
}

impl Engine {
    /// `None` if the pattern is invalid, or its automaton exceeds `bytes_max`. Without a limit of backtracks, the engine is linear.
    pub fn compile(source: &str, syntax: Syntax, bytes_max: usize, backtracks: Option<usize>) -> Option<Engine> {
        if syntax == Syntax::Engine {
            return Engine::build(source, bytes_max, backtracks);
        }
        let translated = if backtracks.is_some() { to_rust_regex(source) } else { to_standard_regex(source) }.ok()?;
        match search_form(source, &translated) {
            Some(Search::RepeatedClass(class)) => Some(Engine::Counted(class)),
            Some(Search::Collapsed(collapsed)) => Engine::build(&collapsed, bytes_max, backtracks),
            None => Engine::build(&translated, bytes_max, backtracks),
        }
    }

    fn build(source: &str, bytes_max: usize, backtracks: Option<usize>) -> Option<Engine> {
        let Some(backtracks) = backtracks else {
            let mut builder = regex::RegexBuilder::new(source);
            return builder.size_limit(bytes_max).dfa_size_limit(CACHE_BYTES_MAX).build().ok().map(Engine::Linear);
        };
        let mut builder = fancy_regex::RegexBuilder::new(source);
        builder.backtrack_limit(backtracks).delegate_size_limit(bytes_max).delegate_dfa_size_limit(CACHE_BYTES_MAX);
        builder.build().ok().map(Engine::Backtracking)
    }

    /// `None` if the backtracks do not suffice.
    pub fn is_match(&self, text: &str) -> Option<bool> {
        match self {
            Engine::Counted(class) => Some(class.is_match(text)),
            Engine::Linear(regex) => Some(regex.is_match(text)),
            Engine::Backtracking(regex) => regex.is_match(text).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::generator::{pattern, text};
    use super::*;
    use jsonschema::{Draft, PatternOptions, PatternSyntax};
    use types::Rng;

    const BYTES_MAX: usize = 100_000;
    /// The oracle matches most of these without an engine.
    const SPECIAL: &str = r"^a ^ab$ ^(a|b|0)$ ^\S*$ ^a\/b\-$ ^\$a ^[a-z]{1,5000}$ ^.{0,65535}$ \w{2,9000} \bb (a)\1 (?<=a)b \p{L} \u00e9 \cJ (?i)A a{1, ( [ \";

    /// Stored schemas were accepted by the `jsonschema` crate, and must keep their meaning. Returns the number of matches.
    fn check(source: &str, syntax: Syntax, backtracks: Option<usize>, rng: &mut Rng) -> usize {
        let theirs = if syntax == Syntax::Ecma262 { PatternSyntax::Ecma262 } else { PatternSyntax::Engine };
        let options = jsonschema::options().with_draft(Draft::Draft202012).offline();
        let options = match backtracks {
            Some(_) => options.with_pattern_options(PatternOptions::fancy_regex().syntax(theirs).size_limit(BYTES_MAX)),
            None => options.with_pattern_options(PatternOptions::regex().syntax(theirs).size_limit(BYTES_MAX)),
        };
        let oracle = options.build(&serde_json::json!({ "pattern": source })).ok();
        let engine = Engine::compile(source, syntax, BYTES_MAX, backtracks);
        assert_eq!(engine.is_some(), oracle.is_some(), "{source} as {syntax:?} with {backtracks:?}");
        let Some((engine, oracle)) = engine.zip(oracle) else { return 0 };
        let matches = (0..20).map(|_| text(rng)).filter(|text| {
            let expected = oracle.is_valid(&text.as_str().into());
            assert_eq!(engine.is_match(text), Some(expected), "{source} as {syntax:?} on {text:?}");
            expected
        });
        matches.count()
    }

    #[test]
    fn it_agrees_with_the_oracle() {
        let rng = &mut Rng::new(0);
        let mut matches = 0;
        for source in SPECIAL.split(' ') {
            for (syntax, backtracks) in
                [Syntax::Ecma262, Syntax::Engine].into_iter().flat_map(|it| [(it, None), (it, Some(1 << 20))])
            {
                matches += check(source, syntax, backtracks, rng);
            }
        }
        for _ in 0..200 {
            let source = pattern(rng, 0);
            let backtracks = (source.contains("(?=") || source.contains("(?!")).then_some(1 << 20);
            matches += check(&source, Syntax::Ecma262, backtracks, rng);
        }
        assert!(matches > 500, "{matches}");
    }
}
