"""Services, configuration sets and web sessions, in the formats of clients/spec/formats.md."""
