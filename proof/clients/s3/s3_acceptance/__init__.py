"""The checks of s3-acceptance.py. Each module lists its own in CHECKS."""
