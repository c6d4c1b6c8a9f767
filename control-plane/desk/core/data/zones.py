"""Prints zones.txt. It needs PyPI's phonenumbers."""

import phonenumbers
from phonenumbers.tzdata import TIMEZONE_DATA

print("# Time zones, and after the tab the prefixes of their numbers. zones.py has made it from")
print(f"# libphonenumber {phonenumbers.__version__} (The Libphonenumber Authors, Apache-2.0).")
prefixes: dict[str, list[str]] = {}
for prefix, zones in sorted(TIMEZONE_DATA.items()):
    prefixes.setdefault(" ".join(zones), []).append(prefix)
for names, own in prefixes.items():
    print(f"{names}\t{' '.join(own)}")
