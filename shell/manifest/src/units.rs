//! Whole numbers, durations and sizes. Forms that YAML versions or locales read differently are refused.

/// Largest first.
type Units = &'static [(&'static str, i64)];

/// No `m`, which could be minutes or months.
const DURATIONS: Units = &[("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];
const SIZES: Units = &[
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("KB", 1000),
];

fn units(name: &str) -> Units {
    let has = |word: &str| name.split(['.', '_']).any(|it| it == word);
    if has("ms") {
        DURATIONS
    } else if has("bytes") || has("byte") {
        SIZES
    } else {
        &[]
    }
}

/// Parses a value of the setting or quota `name`, which decides the units.
pub fn parse(name: &str, text: &str) -> Result<i64, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (number, units) = (number.trim(), units(name));
    let value = number.parse::<i64>().ok().filter(|value| value.to_string() == number);
    let scaled = |value: i64| match unit {
        "" => Some(value),
        _ => value.checked_mul(units.iter().find(|it| it.0 == unit && value >= 0)?.1),
    };
    value.and_then(scaled).ok_or_else(|| {
        let names = Vec::from_iter(units.iter().rev().map(|it| it.0)).join(", ");
        let with = if units.is_empty() { String::new() } else { format!(", optionally with a unit ({names})") };
        format!("invalid number `{text}`: expected an integer without separators or leading zeros{with}")
    })
}

pub fn positive<T: TryFrom<i64>>(text: &str) -> Result<T, String> {
    let number = Some(parse("", text)?).filter(|number| *number > 0);
    number.and_then(|it| it.try_into().ok()).ok_or_else(|| format!("{text} is not positive, or too large"))
}

/// The value in the largest unit that divides it.
pub fn show(name: &str, text: &str) -> String {
    let scaled = text.parse::<i64>().ok().filter(|value| *value > 0).and_then(|value| {
        let (unit, factor) = units(name).iter().find(|(_, factor)| *factor > 1 && value % factor == 0)?;
        Some(format!("{}{unit}", value / factor))
    });
    scaled.unwrap_or_else(|| text.to_owned())
}
