# SPDX-License-Identifier: GPL-2.0-only
"""The framework of the scenario runner: clusters, nodes, declarations and results."""
