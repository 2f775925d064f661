//! A server whose volume runs short of space.
