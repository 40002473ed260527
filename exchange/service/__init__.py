"""What a node replicates, and the commands that its leader adds by the schedule."""
