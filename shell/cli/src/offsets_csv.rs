//! The CSV format in which offset resets are exported and imported: `[GROUP,]TOPIC,PARTITION,OFFSET`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use terminal::table::printable;
use vltava_client::{Offset, PartitionIndex, Text, TopicPartition};

pub type Offsets = Vec<(TopicPartition, Offset)>;

/// A group id as a CSV field.
pub fn quoted(group: &str) -> String {
    let group = printable(group);
    let needs_quotes = group.contains(|letter: char| letter <= ',' || letter.is_whitespace());
    if needs_quotes { format!("\"{}\"", group.replace('"', "\"\"")) } else { group }
}

/// Reads a file and names it in errors.
pub fn read<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text)).map_err(|why| format!("{}: {why}", path.display()))
}

/// The offsets of one group. Lines of other groups, which includes a header, are skipped without validation.
pub fn parse_group(text: &str, group: &str) -> Result<Offsets, String> {
    let lines = lines(text).map(|line| if other_group(line, group).is_some() { "" } else { line });
    Ok(parse(&lines.collect::<Vec<_>>().join("\n"), Some(group))?.into_values().flatten().collect())
}

/// The groups whose lines `parse_group` skips. A line with a field too many looks like one of theirs.
pub fn skipped_groups(text: &str, group: &str) -> BTreeSet<String> {
    lines(text).filter_map(|line| other_group(line, group)).filter(|name| !name.eq_ignore_ascii_case("group")).collect()
}

fn other_group(line: &str, group: &str) -> Option<String> {
    fields(line).nth(3).filter(|name| printable(name) != printable(group))
}

/// Offsets by escaped group id. Lines may omit the group if only one is being reset.
pub fn parse(text: &str, only_group: Option<&str>) -> Result<BTreeMap<String, Offsets>, String> {
    let mut groups: BTreeMap<String, Offsets> = BTreeMap::new();
    let lines = lines(text);
    for (number, line) in (1..).zip(lines).filter(|(_, line)| !line.trim().is_empty()) {
        let (group, entry) = parse_line(line, only_group)
            .map_err(|why| format!("line {number}: {why}; expected [GROUP,]TOPIC,PARTITION,OFFSET"))?;
        groups.entry(printable(&group)).or_default().push(entry);
    }
    Ok(groups)
}

/// A spreadsheet's empty rows and its `sep=` line become empty lines.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    let is_filler = |line: &str| line.trim_matches([',', ';']).is_empty() || matches!(line, "sep=," | "sep=;");
    let lines = text.trim_start_matches('\u{feff}').lines().flat_map(|line| line.split('\r'));
    lines.map(move |line| if is_filler(line) { "" } else { line })
}

/// Reads from the right, since only the group can contain separators and quotes. Spreadsheets also separate by semicolons or tabs.
fn fields(line: &str) -> impl Iterator<Item = String> {
    let separator = line.chars().rfind(|letter| matches!(letter, ',' | ';')).unwrap_or('\t');
    line.rsplitn(4, separator).map(str::trim).map(|field| {
        let inner = field.strip_prefix('"').and_then(|field| field.strip_suffix('"'));
        inner.map_or(field.to_owned(), |inner| inner.replace("\"\"", "\""))
    })
}

fn parse_line(line: &str, only_group: Option<&str>) -> Result<(String, (TopicPartition, Offset)), &'static str> {
    let mut fields = fields(line);
    let (Some(offset), Some(partition), Some(topic)) = (fields.next(), fields.next(), fields.next()) else {
        return Err("too few fields");
    };
    let offset = offset.parse().ok().filter(|offset| *offset >= 0).ok_or("OFFSET must be a non-negative integer")?;
    let partition =
        partition.parse().ok().filter(|index| *index >= 0).ok_or("PARTITION must be a non-negative integer")?;
    let group =
        fields.next().or(only_group.map(ToOwned::to_owned)).ok_or("GROUP is required without a single --group")?;
    Ok((group, ((Text::from(topic), PartitionIndex(partition)), Offset(offset))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_and_line_ends_of_spreadsheets_are_accepted() {
        let expected = Vec::from([0, 1].map(|index| (("t".into(), PartitionIndex(index)), Offset(5))));
        for text in ["g,t,0,5\rg,t,1,5\r", "GROUP;TOPIC;PARTITION;OFFSET\r\ng;t;0;5\r\nt;1;5", "t\t0\t5\nt\t1\t5"] {
            assert_eq!(parse_group(text, "g").as_ref(), Ok(&expected), "{text}");
        }
        // A thousands separator must not pass for an offset.
        assert!(parse_group("t;0;1,500", "g").is_err());
        assert_eq!(Vec::from_iter(skipped_groups("GROUP,TOPIC,PARTITION,OFFSET\nt,0,1,500", "g")), ["t"]);
        assert_eq!(parse_group("sep=;\nt;0;5\n;;\nt;1;5", "g"), Ok(expected));
    }

    #[test]
    fn a_header_and_other_groups_are_skipped() {
        let text = "GROUP,TOPIC,PARTITION,OFFSET\nother,t,0,-1\ng,t,1,5\n";
        assert_eq!(parse_group(text, "g"), Ok(vec![(("t".into(), PartitionIndex(1)), Offset(5))]));
        assert!(parse_group(text, "other").expect_err("its offset is negative").starts_with("line 2: OFFSET"));
    }
}
