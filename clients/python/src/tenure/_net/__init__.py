"""Calls and streams to the members of a cluster: connections, logins and failover."""
