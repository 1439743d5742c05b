"""The scenarios. main.py loads every module in this directory."""
