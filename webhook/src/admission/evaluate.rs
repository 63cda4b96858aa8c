//! Applies the rules of a kind to a request, in the same order for every kind. Pure: the same facts and findings give
//! the same verdict.

use crate::lookups::Lookups;
use crate::request::{AdmissionKind, Change, Facts, FieldRule, Snapshot};
use crate::review::denial::{Denial, FailedLookup};
use crate::review::field::FieldError;
use crate::rules::common;
use crate::rules::owners;
use ichor_core::common::warning::Warning;
use std::collections::BTreeMap;
use tokio::join;

/// The results of all lookups for a request.
pub(crate) struct Gathered<F> {
    /// An error if the caller lacks the permission that the request requires.
    pub(crate) permission: Result<(), Denial>,
    /// An error if the caller adds an owner reference to an object that they may not delete.
    pub(crate) owner: Result<(), Denial>,
    /// The findings of the kind. `None` for an object outside Ichor's namespace, of which only metadata may change.
    pub(crate) findings: Option<Result<F, FailedLookup>>,
}

/// Makes all lookups concurrently.
pub(crate) async fn gather<K: AdmissionKind>(
    facts: &Facts<K>,
    lookups: &Lookups<'_>,
) -> Gathered<K::Findings> {
    let is_in_ichor_namespace = facts.is_in_ichor_namespace();
    let permission = K::permission(facts).filter(|_| is_in_ichor_namespace);
    let findings = async {
        if is_in_ichor_namespace {
            Some(K::gather(facts, lookups).await)
        } else {
            None
        }
    };
    let (permission, owner, findings) = join!(
        lookups.require(permission),
        lookups.require(owners::permission(facts)),
        findings
    );
    Gathered {
        permission,
        owner,
        findings,
    }
}

/// The decision about a request, with its audit annotations.
pub(crate) struct Verdict {
    /// Warnings if the request is allowed, or the reason to deny it.
    pub(crate) outcome: Result<Vec<Warning>, Denial>,
    /// Audit annotations by key.
    pub(crate) audit: BTreeMap<&'static str, String>,
}

/// Evaluates one request. Returns the facts again, for a second evaluation.
pub(crate) fn evaluate<K: AdmissionKind>(
    facts: Facts<K>,
    gathered: Gathered<K::Findings>,
) -> (Facts<K>, Verdict) {
    let mut audit: BTreeMap<_, _> = K::audit(&facts).into_iter().collect();
    let allowed = match facts.change {
        Change::Metadata => "allowed: metadata only",
        _ => "allowed",
    };
    let (facts, outcome) = match apply_field_rules(&facts, gathered) {
        Err(denial) => (facts, Err(denial)),
        Ok((None, _)) => (facts, Ok(Vec::new())),
        Ok((Some(findings), errors)) => {
            let snapshot = Snapshot { facts, findings };
            let outcome = apply_rules(&snapshot, errors);
            (snapshot.facts, outcome)
        }
    };
    let denied = |denial: &Denial| format!("denied: {}", denial.reason());
    let decision = outcome.as_ref().err().map(denied);
    // The audit log already contains the caller.
    audit.insert("decision", decision.unwrap_or_else(|| allowed.to_owned()));
    (facts, Verdict { outcome, audit })
}

/// Applies the rules that require no findings. Returns the findings, and the errors so far.
fn apply_field_rules<K: AdmissionKind>(
    facts: &Facts<K>,
    gathered: Gathered<K::Findings>,
) -> Result<(Option<K::Findings>, Vec<FieldError>), Denial> {
    require_ichor_namespace(facts)?;
    // A caller without permission gets no other information.
    gathered.permission?;
    gathered.owner?;
    let only_admission_records: FieldRule<K> = common::only_admission_records;
    let rules = std::iter::once(&only_admission_records).chain(K::FIELDS);
    let errors: Vec<FieldError> = rules.flat_map(|rule| rule(facts)).collect();
    match gathered.findings {
        Some(Ok(findings)) => Ok((Some(findings), errors)),
        // Report invalid fields rather than a failed lookup: they are still invalid when the request is retried.
        _ if !errors.is_empty() => Err(Denial::Invalid(errors)),
        Some(Err(unknown)) => Err(unknown.into()),
        None => Ok((None, errors)),
    }
}

/// Applies the other rules in order, and returns the warnings.
fn apply_rules<K: AdmissionKind>(
    snapshot: &Snapshot<K>,
    mut errors: Vec<FieldError>,
) -> Result<Vec<Warning>, Denial> {
    if let Some(why) = K::DELETION_RULE.and_then(|deny| deny(snapshot)) {
        return Err(Denial::Forbidden(why));
    }
    errors.extend(K::RULES.iter().flat_map(|rule| rule(snapshot)));
    if !errors.is_empty() {
        return Err(Denial::Invalid(errors));
    }
    let warnings = K::WARNINGS.iter().filter_map(|warning| warning(snapshot));
    Ok(warnings.collect())
}

/// Requires Ichor's own namespace, the only one that it reads (record 0136). This is checked before permissions,
/// because a caller who forgot the namespace has none in the wrong one. Metadata of such an object may change, so that
/// it can be deleted.
fn require_ichor_namespace<K: AdmissionKind>(facts: &Facts<K>) -> Result<(), Denial> {
    if facts.spec().is_none() || facts.is_in_ichor_namespace() {
        return Ok(());
    }
    let (kind, here) = (K::KIND, &facts.ichor_namespace);
    let plural = if kind.ends_with("ch") { "es" } else { "s" };
    let why = format!(
        "Ichor reads {kind}{plural} in namespace {here} only: create it there, with -n {here}"
    );
    let error = FieldError::invalid("metadata.namespace", &facts.namespace, why);
    Err(Denial::Invalid(vec![error]))
}
