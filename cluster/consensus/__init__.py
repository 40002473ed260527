"""One log on all members. Start with member.py; cluster/README.md lists the other files."""
