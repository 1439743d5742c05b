//! Finds out whether trusting one CA implies trusting the certificates of another.

use super::authorities::{Algorithms, Verified, verify};
use super::certificate::Certificate;

/// The first of `roots` that has the key of `authority`, or has signed it, directly or through `intermediates`.
///
/// Names prove nothing, because separate CAs often have the same name, and a renewed CA keeps its key.
pub(crate) fn root_of<'a>(
    authority: &Certificate<'a>,
    intermediates: &[Certificate<'a>],
    roots: &[Certificate<'a>],
    algorithms: Algorithms,
) -> Option<String> {
    let vouches_for = |issuer: &Certificate<'_>, child: &Certificate<'_>| {
        issuer.key.info == child.key.info
            || issuer.subject == child.issuer && verify(&child.signed, &issuer.key, algorithms) == Verified::Yes
    };
    let mut unreached: Vec<&Certificate<'a>> = intermediates.iter().collect();
    let mut reached = vec![authority];
    while let Some(child) = reached.pop() {
        if let Some(root) = roots.iter().find(|root| vouches_for(root, child)) {
            return Some(root.name());
        }
        reached.extend(unreached.extract_if(.., |issuer| vouches_for(issuer, child)));
    }
    None
}
