"""What a node records and reports about itself: its status, elections and availability."""
