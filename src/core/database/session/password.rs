//! Apache's password of a session. It is computed from the session id alone, so every server knows it and it is not a secret
//! (client-protocol.md 3.3).

use crate::wire::ids::SessionId;
use crate::wire::proto::PASSWORD_LENGTH;

/// Apache combines the id with this constant.
const SECRET: i64 = 0xB341_5C00;

/// Returns 16 bytes of `java.util.Random`, seeded with the id.
#[must_use]
pub fn password(session: SessionId) -> [u8; PASSWORD_LENGTH] {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let mut state = ((session.0 ^ SECRET) as u64 ^ MULTIPLIER) & MASK;
    let mut password = [0; PASSWORD_LENGTH];
    for word in password.as_chunks_mut::<4>().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        // Java's `nextBytes` takes each 32-bit number low byte first.
        let number = (state >> 16) as u32;
        word.copy_from_slice(&number.to_le_bytes());
    }
    password
}
