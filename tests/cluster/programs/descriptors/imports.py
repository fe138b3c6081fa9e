# SPDX-License-Identifier: GPL-2.0-only
# ruff: noqa: F401

import argparse
import collections
import dataclasses
import decimal
import email.message
import json
import logging
import pathlib
import re
import sys
import tempfile

print(sorted(sys.modules))
