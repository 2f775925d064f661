"""Tests of TLS, SASL, Kerberos, ACLs and the audit log."""
