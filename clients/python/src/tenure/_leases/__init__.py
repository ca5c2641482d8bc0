"""Leases that this process holds, and the table of all leases."""
