//! Decides which members to name if some pairs cannot connect. The others can then do without them.

use std::collections::BTreeSet;

/// A member that another one would not let in, or could not connect to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Fault {
    /// The member that has found it.
    pub(super) by: i64,
    pub(super) of: i64,
}

impl Fault {
    const fn partner_of(self, id: i64) -> Option<i64> {
        if self.by == id {
            Some(self.of)
        } else if self.of == id {
            Some(self.by)
        } else {
            None
        }
    }
}

/// A member that accounts for faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Blamed {
    pub(super) id: i64,
    /// The members that have found a fault with it.
    pub(super) found_by: Vec<i64>,
    /// The members with which it has found a fault.
    pub(super) has_found: Vec<i64>,
}

/// Takes the member that is cut off from the most others, until no fault is left.
pub(super) fn blame(mut faults: Vec<Fault>) -> Vec<Blamed> {
    let mut blamed = Vec::new();
    loop {
        let partners = |id| -> BTreeSet<i64> { faults.iter().filter_map(|one| one.partner_of(id)).collect() };
        // Of equal ones the last is taken, which is one that another has found a fault with.
        let candidates = faults.iter().map(|one| one.by).chain(faults.iter().map(|one| one.of));
        let Some(id) = candidates.max_by_key(|id| partners(*id).len()) else { return blamed };
        let found_by = faults.iter().filter(|one| one.of == id).map(|one| one.by).collect();
        let has_found = faults.iter().filter(|one| one.by == id).map(|one| one.of).collect();
        blamed.push(Blamed { id, found_by, has_found });
        faults.retain(|one| one.partner_of(id).is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_that_has_missed_a_change_is_named() {
        let fault = |by, of| Fault { by, of };
        let old_certificate = blame(vec![fault(1, 3), fault(2, 3)]);
        assert_eq!(old_certificate, [Blamed { id: 3, found_by: vec![1, 2], has_found: vec![] }]);
        let old_trust_store = blame(vec![fault(3, 1), fault(3, 2)]);
        assert_eq!(old_trust_store, [Blamed { id: 3, found_by: vec![], has_found: vec![1, 2] }]);
        let one_pair = blame(vec![fault(1, 2)]);
        assert_eq!(one_pair, [Blamed { id: 2, found_by: vec![1], has_found: vec![] }]);
    }
}
