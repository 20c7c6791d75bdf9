"""Tests of topics, Delta Lake and Flight SQL, with the programs that people use for them.

    python3 -m unittest compute/cli/tests/clients/test_*.py

`.ci/long compute` installs the libraries, builds both programs, and runs this.
"""
