//! Server ids in zkd's own packets. An id is an int if it fits into one.

use crate::wire::ids::Sid;
use crate::wire::jute::{JuteWrite, int, long};

const NONE: i32 = -1;
/// The id follows as a long.
const LONG: i32 = -2;

pub(super) fn write_sid(out: &mut Vec<u8>, sid: Option<Sid>) {
    let number = sid.map_or_else(|| NONE.into(), |sid| sid.0);
    if let Ok(short) = i32::try_from(number) {
        out.int(short);
    } else {
        out.int(LONG);
        out.long(number);
    }
}

/// Returns the rest of the data, and the id if there is one. `None` if the data are invalid.
pub(super) fn read_sid(data: &[u8]) -> Option<(&[u8], Option<Sid>)> {
    let (rest, number) = match int(data).ok()? {
        (rest, NONE) => return Some((rest, None)),
        (rest, LONG) => long(rest).ok()?,
        (rest, short) => (rest, short.into()),
    };
    Some((rest, Some(Sid::new(number)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_an_int_if_it_fits() {
        for (sid, bytes) in [(None, 4), (Some(0), 4), (Some(1001), 4), (Some(172_016_001_001), 12)] {
            let mut out = Vec::new();
            write_sid(&mut out, sid.map(Sid));
            assert_eq!((out.len(), read_sid(&out)), (bytes, Some((&[][..], sid.map(Sid)))));
        }
    }
}
