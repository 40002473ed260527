"""What has crossed the connections of a FIX gateway, for `exchange sessions --messages`."""
