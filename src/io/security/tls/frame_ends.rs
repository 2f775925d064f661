//! Finds the ends of the length-prefixed frames in a stream that is written in arbitrary parts.

/// The position within the current frame.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FrameEnds {
    /// How many bytes of the length prefix have passed.
    prefix_bytes: u8,
    /// The prefix so far, and then the bytes that are left of the frame.
    rest: u32,
}

impl FrameEnds {
    /// Passes over `bytes` up to the end of the current frame, and returns how many that are.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> usize {
        let (prefix, body) = bytes.split_at(bytes.len().min(4 - usize::from(self.prefix_bytes)));
        self.rest = prefix.iter().fold(self.rest, |length, byte| length << 8 | u32::from(*byte));
        self.prefix_bytes += prefix.len() as u8;
        let passed = body.len().min(self.rest as usize);
        self.rest -= passed as u32;
        if (self.prefix_bytes, self.rest) == (4, 0) {
            self.prefix_bytes = 0;
        }
        prefix.len() + passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_end_at_the_same_places_however_the_stream_is_split() {
        let frame = |length: u32| [&length.to_be_bytes()[..], &vec![7; length as usize]].concat();
        let stream = [3, 0, 300, 1].map(frame).concat();
        for size in 1..=stream.len() {
            let (mut frames, mut at, mut stops) = (FrameEnds::default(), 0, Vec::new());
            for mut part in stream.chunks(size) {
                while !part.is_empty() {
                    let passed = frames.advance(part);
                    (part, at) = (&part[passed..], at + passed);
                    stops.push(at);
                }
            }
            let expected = (1..=stream.len()).filter(|at| at % size == 0 || [7, 11, 315, 320].contains(at));
            assert_eq!(stops, expected.collect::<Vec<_>>(), "parts of {size}");
        }
    }
}
