//! Certificate policies (RFC 5280, sections 6.1.3 to 6.1.5). zkd asks for no policy itself, so they matter only if a CA requires
//! one. The RFC's tree is not built, because it can grow exponentially: its lowest level decides.

use std::collections::HashSet;

use x509_parser::extensions::ParsedExtension;

use super::CertificateFault;
use super::certificate::Certificate;

/// 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// Checks a path that begins with the end-entity certificate, and ends before the trusted one.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), CertificateFault> {
    // The policies that the next certificate may assert.
    let mut expected = HashSet::from([ANY_POLICY]);
    // How many certificates may follow before a policy is required, mappings are ignored, and anyPolicy is ignored.
    let (mut until_required, mut until_no_mapping, mut until_no_any) = (u32::MAX, u32::MAX, u32::MAX);
    for (at, certificate) in path.iter().enumerate().rev() {
        let fault = || CertificateFault::Policy { certificate: certificate.name() };
        let (mut asserted, mut mappings) = (HashSet::new(), Vec::new());
        for extension in certificate.extensions() {
            match extension {
                ParsedExtension::CertificatePolicies(all) => {
                    asserted.extend(all.iter().map(|policy| policy.policy_id.as_bytes()));
                }
                ParsedExtension::PolicyMappings(all) if at > 0 => mappings.extend(
                    all.mappings
                        .iter()
                        .map(|one| (one.issuer_domain_policy.as_bytes(), one.subject_domain_policy.as_bytes())),
                ),
                _ => {}
            }
        }
        let is_counted = at == 0 || !certificate.is_self_issued();
        let asserts_any = asserted.remove(ANY_POLICY) && (until_no_any > 0 || !is_counted);
        asserted.retain(|policy| expected.contains(policy) || expected.contains(ANY_POLICY));
        if asserts_any {
            asserted.extend(&expected);
        }
        if until_required == 0 && asserted.is_empty() {
            return Err(fault());
        }

        if mappings.iter().any(|(from, to)| *from == ANY_POLICY || *to == ANY_POLICY) {
            let part = "a policy mapping for anyPolicy".to_owned();
            return Err(CertificateFault::Malformed { certificate: certificate.name(), part });
        }
        expected = asserted.clone();
        for (from, _) in &mappings {
            expected.remove(from);
        }
        if until_no_mapping > 0 {
            let used = mappings.iter().filter(|(from, _)| asserted.contains(from) || asserted.contains(ANY_POLICY));
            expected.extend(used.map(|(_, to)| *to));
        }

        for count in [&mut until_required, &mut until_no_mapping, &mut until_no_any] {
            *count = count.saturating_sub(is_counted.into());
        }
        for extension in certificate.extensions() {
            match extension {
                ParsedExtension::PolicyConstraints(limits) => {
                    until_required = until_required.min(limits.require_explicit_policy.unwrap_or(u32::MAX));
                    until_no_mapping = until_no_mapping.min(limits.inhibit_policy_mapping.unwrap_or(u32::MAX));
                }
                ParsedExtension::InhibitAnyPolicy(limit) => until_no_any = until_no_any.min(limit.skip_certs),
                _ => {}
            }
        }
        if at == 0 && until_required == 0 && expected.is_empty() {
            return Err(fault());
        }
    }
    Ok(())
}
