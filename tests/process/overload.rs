//! Clients that ask for more than a server has.
