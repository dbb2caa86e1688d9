//! JAAS files and Kerberos with the real binary (or `VLTAVA_BIN`) and an MIT KDC on loopback.
//!
//! The ignored tests need the Debian packages krb5-kdc, krb5-admin-server and krb5-user; those in `oracle` also need Java.

mod jaas;
mod kdc;
mod kerberos;
mod oracle;
mod site;
