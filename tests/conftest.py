"""Makes pytest-xdist schedule tests one at a time, longest first, so that no worker finishes long after the others."""

import pytest

LONGEST_FIRST = ("redo_of_a_stock_cluster", "while_zones_fail", "rounds_of_faults", "storm_of_branch_operations", "cluster_lifecycle",
                 "competing_primaries", "list_append", "full_disk", "create_and_drop",
                 "no_difference_over_pgbench", "killed_under_pgbench", "standby_follows", "journey_through_the_console")


def _rank(item):
    return next((rank for rank, name in enumerate(LONGEST_FIRST) if name in item.nodeid), len(LONGEST_FIRST))


def pytest_collection_modifyitems(items):
    items.sort(key=_rank)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config, log):
    from xdist.scheduler import LoadScheduling

    class OneAtATime(LoadScheduling):
        """Gives each worker one running test and one queued test, because a worker must know its next test."""

        def _send_tests(self, node, num):
            super()._send_tests(node, min(num, 2 - len(self.node2pending[node])))

    return OneAtATime(config, log)
