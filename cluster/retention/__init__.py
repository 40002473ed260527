"""What the nodes keep for an archive, and how the archive gets it (docs/archive.md)."""
