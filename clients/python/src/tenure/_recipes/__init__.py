"""Services, configuration sets and web sessions, in the formats of docs/reference/formats.md."""
