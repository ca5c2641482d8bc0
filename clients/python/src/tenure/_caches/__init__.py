"""Caches of a prefix: ordinary ones, strict ones, and computed values."""
