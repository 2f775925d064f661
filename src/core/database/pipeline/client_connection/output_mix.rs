//! How much of a connection's output is responses, and how much is events. Only responses make its requests wait.

use super::ConnectionState;

/// A cache reads each znode that it gets an event for, and those responses queue up behind the events that it has yet to read. So
/// each event allows this many bytes of responses beyond the connection's own limit.
const FOLLOW_UP_BYTES: usize = 4096;

/// The state of a connection that has had an event.
#[derive(Debug)]
pub(super) struct OutputMix {
    /// At most this many of the unsent bytes are responses.
    response_bytes: usize,
    /// What the events since the output was last empty allow, less the responses since then, bytes.
    follow_up_bytes: usize,
}

impl ConnectionState {
    /// Call this before events are added to the output.
    #[inline]
    pub(super) fn count_events(&mut self, count: usize) {
        let unsent = self.unsent();
        let queue = self.queue.get_or_insert_default();
        let mix = queue.output_mix.get_or_insert(OutputMix { response_bytes: unsent, follow_up_bytes: 0 });
        mix.follow_up_bytes = mix.follow_up_bytes.saturating_add(count * FOLLOW_UP_BYTES);
        self.statistics.sent += count as u64;
    }

    #[inline]
    pub(super) fn count_response(&mut self, bytes: usize) {
        if let Some(mix) = self.output_mix_mut() {
            mix.response_bytes = mix.response_bytes.saturating_add(bytes);
            mix.follow_up_bytes = mix.follow_up_bytes.saturating_sub(bytes);
        }
    }

    /// Forgets the responses that must have been sent. `taken` is the unsent output that the I/O layer has, bytes.
    #[inline]
    pub(in crate::database::pipeline) fn note_unsent(&mut self, taken: usize) {
        let unsent = taken + self.unsent();
        if let Some(mix) = self.output_mix_mut() {
            mix.response_bytes = mix.response_bytes.min(unsent);
            // No response can queue up behind events that are sent.
            if unsent == 0 {
                mix.follow_up_bytes = 0;
            }
        }
    }

    /// How many of all `unsent` bytes are responses, at most.
    pub(in crate::database::pipeline) fn response_bytes_in(&self, unsent: usize) -> usize {
        self.output_mix().map_or(unsent, |mix| mix.response_bytes.min(unsent))
    }

    /// Whether the client's events account for its responses.
    pub(in crate::database::pipeline) fn follows_up_on_events(&self) -> bool {
        self.output_mix().is_some_and(|mix| mix.follow_up_bytes > 0)
    }

    fn output_mix(&self) -> Option<&OutputMix> {
        self.queue.as_ref()?.output_mix.as_ref()
    }

    #[inline]
    fn output_mix_mut(&mut self) -> Option<&mut OutputMix> {
        self.queue.as_mut()?.output_mix.as_mut()
    }
}
