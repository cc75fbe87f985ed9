"""Runs the tests of standalone stores, or those whose names contain one of the words.

    python -m standalone ANNALS LAMBDA_EXAMPLE DIRECTORY [full] [WORD...]

`ANNALS_SEED` selects the faults of the workload, whose timing still varies.
"""

import os
import sys
import time
import traceback
from pathlib import Path

from server import s3
from standalone import clusters, controls, frozen, round_trips, serverless, workload
from standalone.bucket import Setup

GATE = [
    controls.one_of_concurrent_conditional_writes_succeeds,
    controls.a_provider_that_ignores_conditions_is_rejected_and_fails_the_checker,
    workload.concurrent_writers_and_readers_are_linearizable,
    frozen.a_write_to_a_collected_position_is_not_acknowledged,
    round_trips.a_cold_process_needs_few_round_trips,
    serverless.the_lambda_handlers_write_once_and_read_everything,
]
FULL = [
    *GATE,
    controls.the_checker_rejects_altered_histories,
    frozen.a_commit_that_is_collected_before_its_response_is_applied_once,
    frozen.the_entry_of_a_late_writer_that_dies_is_never_visible,
    frozen.a_stopped_writer_continues_after_its_index_is_collected,
    frozen.a_late_index_job_changes_nothing,
    frozen.a_slow_bucket_gives_no_warning_of_a_stale_result,
    clusters.a_database_moves_into_a_cluster_whose_stores_are_never_written,
]


def main(annals: str, lambda_example: str, directory: str, *words: str) -> int:
    is_full, names = "full" in words, set(words) - {"full"}
    tests = (
        [test for test in FULL if any(name in test.__name__ for name in names)] if names else FULL if is_full else GATE
    )
    seed, failed = int(os.environ.get("ANNALS_SEED", 1)), 0
    with s3() as port:
        for test in tests:
            started, result = time.monotonic(), "ok"
            try:
                test(Setup(annals, lambda_example, Path(directory), port, is_full, seed))
            except Exception:
                traceback.print_exc()
                failed, result = failed + 1, "FAILED"
            print(f"{test.__name__}: {result} ({time.monotonic() - started:.1f} s)", flush=True)
    print(f"test result: {len(tests) - failed} passed; {failed} failed")
    return int(failed > 0 or not tests)


sys.exit(main(*sys.argv[1:]))
