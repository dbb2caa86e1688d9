//! Sets aside the options of a text that cannot be interpreted. Other registries store options without checking them.

use super::declarations::{self, Kind, qualified};
use super::options::scopes;
use super::{bounds, wire};
use prost_reflect::DescriptorPool;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::uninterpreted_option::NamePart;

const PACKAGE_FIELD: u32 = 2;
const UNINTERPRETED_FIELD: u32 = 999;
/// They decide how records are encoded, so they are never set aside.
pub const ESSENTIAL: [&str; 4] = ["allow_alias", "features", "map_entry", "packed"];

/// The options that are kept.
#[derive(Clone, Copy, Default)]
pub enum Filter<'a> {
    #[default]
    All,
    DeclaredIn(&'a DescriptorPool),
    Essential,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Omitted {
    pub name: String,
    /// Its declaration, name and value, whatever their layout.
    pub identity: String,
}

impl Filter<'_> {
    pub fn apply(self, file: &mut Vec<u8>) -> Vec<Omitted> {
        let mut omitted = Vec::new();
        if matches!(self, Filter::All) {
            return omitted;
        }
        let package = String::from_utf8_lossy(wire::last(file, PACKAGE_FIELD).unwrap_or_default().bytes).into_owned();
        *file = declarations::rewrite(file, &mut |kind, name, bytes| {
            let Some(options) = wire::last(bytes, kind.options_field()) else { return };
            let kept = wire::filtered(options.bytes, |number, value| {
                let option = (number == UNINTERPRETED_FIELD).then(|| UninterpretedOption::decode(value.bytes));
                let Some(Ok(option)) = option else { return true };
                let is_kept =
                    option.name.first().is_none_or(|first| self.keeps(kind, &qualified(&package, name), first));
                omitted.extend((!is_kept).then(|| Omitted::new(name, option)));
                is_kept
            });
            wire::replace(bytes, kind.options_field(), &kept);
        });
        omitted.sort();
        omitted
    }

    fn keeps(self, kind: Kind, scope: &str, part: &NamePart) -> bool {
        let name = part.name_part.as_str();
        match self {
            Filter::All => true,
            Filter::Essential => !part.is_extension && ESSENTIAL.contains(&name),
            Filter::DeclaredIn(pool) if part.is_extension => {
                scopes(scope).chain([""]).any(|scope| pool.get_extension_by_name(&qualified(scope, name)).is_some())
            }
            Filter::DeclaredIn(_) => {
                let options = DescriptorPool::global().get_message_by_name(&kind.options_type());
                options.is_some_and(|options| options.get_field_by_name(name).is_some())
            }
        }
    }
}

impl Omitted {
    fn new(declaration: &str, mut option: UninterpretedOption) -> Omitted {
        let NamePart { name_part, is_extension } = &option.name[0];
        let name = if *is_extension { format!("({name_part})") } else { name_part.clone() };
        if let Some(text) = &mut option.aggregate_value {
            let tokens = bounds::tokens(text).map(|token| token.1).filter(|token| !matches!(*token, "," | ";" | ":"));
            // Karapace puts the numbers and names within an aggregate in quotes.
            *text = String::from_iter(tokens.map(|token| token.trim_matches(['"', '\''])));
        }
        Omitted { name, identity: format!("{declaration} {}\n", option.encode_to_vec().escape_ascii()) }
    }
}
