//! Certificates and keys, for the server and the client.
