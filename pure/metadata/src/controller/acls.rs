//! CreateAcls and DeleteAcls.

use crate::acl::{Acl, Cidr, Filter, Operation, PatternType, Permission, ResourceType};
use crate::api_error::{Refused, refuse};
use crate::generated::{Record, RemoveAccessControlEntryRecord};
use crate::image::Image;
use crate::snapshot::METADATA_VERSION;
use std::collections::BTreeSet;
use types::{Rng, Text, Uuid, limits};

/// 4.4-IV1, the first `metadata.version` whose brokers all match CIDR ranges.
const CIDR_SINCE: i16 = 32;

/// A duplicate of an existing ACL succeeds without a record.
pub(super) fn create(image: &Image, acls: &[Acl], rng: &mut Rng) -> (Vec<Record>, Vec<Result<(), Refused>>) {
    let (mut records, mut new) = (Vec::new(), BTreeSet::new());
    let mut one = |acl: &Acl| {
        validate(acl)?;
        validate_range(image, &acl.host)?;
        if image.rules().has(acl) || !new.insert(content(acl)) {
            return Ok(());
        }
        if records.len() == limits::ACLS_PER_REQUEST_MAX {
            return refuse!(POLICY_VIOLATION, "A request may create at most {} ACLs.", limits::ACLS_PER_REQUEST_MAX);
        }
        let id = Uuid::random(rng);
        records.push(Record::AccessControlEntry(Acl { id, ..acl.clone() }));
        Ok(())
    };
    let results = acls.iter().map(&mut one).collect();
    (records, results)
}

/// All fields of an ACL except its id.
pub(super) fn content(acl: &Acl) -> ([i8; 4], [Text; 3]) {
    let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
    (codes, [acl.resource_name.clone(), acl.principal.clone(), acl.host.clone()])
}

fn validate(acl: &Acl) -> Result<(), Refused> {
    let Acl { resource_type, pattern_type, operation, permission_type, .. } = acl;
    if ResourceType::from_code(*resource_type).is_none() {
        return refuse!(INVALID_REQUEST, "Invalid resourceType {resource_type}");
    }
    if PatternType::from_code(*pattern_type).is_none() {
        return refuse!(INVALID_REQUEST, "Invalid patternType {pattern_type}");
    }
    if Operation::from_code(*operation).is_none() {
        return refuse!(INVALID_REQUEST, "Invalid operation {operation}");
    }
    if Permission::from_code(*permission_type).is_none() {
        return refuse!(INVALID_REQUEST, "Invalid permissionType {permission_type}");
    }
    if acl.resource_name.is_empty() {
        return refuse!(INVALID_REQUEST, "Resource name should not be empty");
    }
    Ok(())
}

fn validate_range(image: &Image, host: &str) -> Result<(), Refused> {
    if !host.contains('/') {
        return Ok(());
    }
    if image.feature(METADATA_VERSION).unwrap_or(0) < CIDR_SINCE {
        return refuse!(
            UNSUPPORTED_VERSION,
            "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher."
        );
    }
    if Cidr::parse(host).is_none() {
        return refuse!(INVALID_REQUEST, "Invalid CIDR notation: expected a range such as 10.0.0.0/8 or 2001:db8::/32");
    }
    Ok(())
}

/// Returns the ACLs that each filter deletes. An ACL that matches several filters is listed for each.
pub(super) fn delete(image: &Image, filters: &[Filter]) -> (Vec<Record>, Vec<Result<Vec<Acl>, Refused>>) {
    let mut deleted = BTreeSet::new();
    let mut one = |filter: &Filter| {
        let found: Vec<Acl> = image.rules().matching(filter).cloned().collect();
        let more = found.iter().filter(|acl| !deleted.contains(&acl.id)).count();
        if deleted.len() + more > limits::ACLS_PER_REQUEST_MAX {
            return refuse!(POLICY_VIOLATION, "A request may delete at most {} ACLs.", limits::ACLS_PER_REQUEST_MAX);
        }
        deleted.extend(found.iter().map(|acl| acl.id));
        Ok(found)
    };
    let results = filters.iter().map(&mut one).collect();
    let remove = |id| RemoveAccessControlEntryRecord { id, ..Default::default() };
    (deleted.into_iter().map(|id| Record::RemoveAccessControlEntry(remove(id))).collect(), results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::ErrorCode;

    fn acl(principal: &'static str) -> Acl {
        Acl {
            resource_type: 2,
            resource_name: Text::from_static("orders"),
            pattern_type: 3,
            principal: Text::from_static(principal),
            host: Text::from_static("*"),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        }
    }

    #[test]
    fn duplicate_acls_are_created_and_deleted_once() {
        let (mut image, mut rng) = (Image::default(), Rng::new(1));
        let (records, results) = create(&image, &[acl("User:a"), acl("User:a"), acl("User:b")], &mut rng);
        assert_eq!((records.len(), results), (2, vec![Ok(()); 3]));
        image.apply_all(&records).expect("they are new");
        assert!(create(&image, &[acl("User:b")], &mut rng).0.is_empty());
        let only_a = Filter { principal: Some(Text::from_static("User:a")), ..Filter::default() };
        let (records, results) = delete(&image, &[only_a, Filter::default()]);
        let counts: Vec<usize> = results.into_iter().map(|found| found.expect("few").len()).collect();
        assert_eq!((records.len(), counts), (2, vec![1, 2]));
        image.apply_all(&records).expect("they exist");
        assert!(image.rules().is_empty());
    }

    #[test]
    fn a_cidr_range_needs_its_metadata_version_and_valid_notation() {
        let check = |level, host| {
            let mut image = Image::default();
            image.apply_all([&crate::snapshot::feature_record(&METADATA_VERSION.into(), level)]).unwrap();
            let (_, results) =
                create(&image, &[Acl { host: Text::from_static(host), ..acl("User:a") }], &mut Rng::new(1));
            results[0].as_ref().err().map(|refused| refused.code)
        };
        assert_eq!(check(31, "10.0.0.0/8"), Some(ErrorCode::UNSUPPORTED_VERSION));
        assert_eq!(check(32, "10.0.0.0/8"), None);
        assert_eq!(check(32, "10.0.0.0/33"), Some(ErrorCode::INVALID_REQUEST));
    }

    #[test]
    fn invalid_acls_are_rejected() {
        let image = Image::default();
        let wrong = [
            Acl { resource_type: 1, ..acl("User:a") },
            Acl { pattern_type: 2, ..acl("User:a") },
            Acl { operation: 1, ..acl("User:a") },
            Acl { permission_type: 1, ..acl("User:a") },
            Acl { resource_name: Text::default(), ..acl("User:a") },
        ];
        let (records, results) = create(&image, &wrong, &mut Rng::new(1));
        assert!(records.is_empty());
        assert!(results.iter().all(|result| matches!(result, Err(why) if why.code == ErrorCode::INVALID_REQUEST)));
    }
}
