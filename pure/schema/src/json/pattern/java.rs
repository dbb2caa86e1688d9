//! Rewrites what Java's patterns allow and the engine's do not, because Confluent's registry accepts those.

pub fn translate(pattern: &str) -> String {
    let (mut out, mut rest) = (String::new(), pattern.chars());
    let (mut is_in_class, mut follows_shorthand) = (false, false);
    while let Some(next) = rest.next() {
        let escaped = if next == '\\' { rest.next() } else { None };
        match (next, escaped) {
            (_, Some('Z')) if !is_in_class => out.push_str(r"\n?$"),
            (_, Some(escaped)) => out.extend([next, escaped]),
            // In `[\w-.]`, the hyphen is no range.
            ('-', None) if is_in_class && follows_shorthand => out.push_str(r"\-"),
            (_, None) => {
                is_in_class = next == '[' || (is_in_class && next != ']');
                out.push(next);
            }
        }
        follows_shorthand = matches!(escaped, Some('d' | 'D' | 's' | 'S' | 'w' | 'W'));
    }
    out
}
