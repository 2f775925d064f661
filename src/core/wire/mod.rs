//! Identifiers and encodings: the records of the client protocol, of the transaction log and of Kerberos. No I/O.

pub mod id_table;
pub mod ids;
pub mod jute;
pub mod kerberos;
pub mod path;
pub mod proto;
pub mod text;
pub mod txn;
