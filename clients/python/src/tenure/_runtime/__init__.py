"""The thread and the event loop of a client, and what they need of the process."""
