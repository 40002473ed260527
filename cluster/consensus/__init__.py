"""One log on all members. Start with member.py."""
