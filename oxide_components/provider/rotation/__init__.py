"""The resources that rotate the CAs."""
