//! Resolves a schema's references within the catalog.

use super::{Catalog, Place, Stored};
use crate::subject::Subject;
use schema::limits::REFERENCES_MAX;
use schema::{Error, Import, Schema};

impl Catalog {
    /// Parses the schema with its references. The result is not cached.
    pub fn parse(&self, stored: &Stored) -> Result<Schema, Error> {
        Schema::parse_lenient(stored.format, &stored.text, &self.imports(stored)?.0)
    }

    /// The version of each reference. Other registries may have stored -1 for the latest.
    pub(crate) fn targets(&self, stored: &Stored) -> impl Iterator<Item = Place> {
        stored.targets().map(|(subject, number)| {
            let latest = (number == -1).then(|| self.latest(&subject)).flatten();
            (subject, latest.map_or(number, |(latest, _)| latest))
        })
    }

    /// The direct and indirect references, each after those that it needs, and their subjects.
    pub(crate) fn imports<'a>(&'a self, stored: &'a Stored) -> Result<(Vec<Import<'a>>, Vec<Subject>), Error> {
        let mut imports = Vec::new();
        self.collect_imports(stored, &mut Vec::new(), &mut imports)?;
        Ok(imports.into_iter().unzip())
    }

    /// The first reference with a name stands for all, as in Confluent's registry. That also ends a cycle.
    fn collect_imports<'a>(
        &'a self,
        stored: &'a Stored,
        names: &mut Vec<&'a str>,
        imports: &mut Vec<(Import<'a>, Subject)>,
    ) -> Result<(), Error> {
        for (reference, target) in stored.references.iter().zip(self.targets(stored)) {
            if names.contains(&reference.name.as_str()) {
                continue;
            }
            if names.len() == REFERENCES_MAX {
                return Err(Error(format!("the schema has more than {REFERENCES_MAX} direct and indirect references")));
            }
            names.push(&reference.name);
            let described = || format!("the reference '{}' to version {} of '{}'", reference.name, target.1, target.0);
            let found = &self.version(&target).ok_or_else(|| Error(format!("{} does not exist", described())))?.stored;
            if found.format != stored.format {
                return Err(Error(format!("{} is {}, not {}", described(), found.format.name(), stored.format.name())));
            }
            self.collect_imports(found, names, imports)?;
            imports.push((Import { name: &reference.name, text: &found.text }, target.0.clone()));
        }
        Ok(())
    }
}
