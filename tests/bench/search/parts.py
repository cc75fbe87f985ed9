"""The parts of the benchmark; see `run`."""

import gc
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import cycle, islice
from multiprocessing import get_context
from pathlib import Path
from statistics import geometric_mean, median
from typing import Any, NamedTuple

import annalsdb  # type: ignore[import-not-found, unused-ignore]
from corpus import SAMPLES, TEXTS, VECTORS, Search, articles, prepared, texts_and_searches, vectors
from engines import Annals, AnnalsFields, Fts5, Fts5Fields, Pgvector, Postgres, PostgresFields, Tantivy, run_index_job

ENGINES: dict[str, Any] = dict(annals=Annals, fts5=Fts5, postgres=Postgres, tantivy=Tantivy, pgvector=Pgvector)
SYSTEMS = os.environ["SYSTEMS"].split(",")
EDIT_SECONDS, EDITS_PER_SECOND, SECONDS_BETWEEN_JOBS = 20, 100, 3
READ_BYTES = "annals_segment_read_bytes_total"
progress = partial(print, file=sys.stderr)


class DataSet(NamedTuple):
    name: str
    engines: dict[str, Any]
    rows: Callable[[], object]
    loader: str  # The method of an engine that takes the rows.


OF_TEXTS = DataSet(f"{TEXTS}-texts", ENGINES, lambda: prepared()[0], "load")
OF_ARTICLES = DataSet(
    f"{TEXTS}-articles", dict(annals=AnnalsFields, fts5=Fts5Fields, postgres=PostgresFields), articles, "load_articles"
)
OF_VECTORS = DataSet(f"{VECTORS}-vectors", ENGINES, partial(vectors, VECTORS, 3), "load_vectors")


def table(title: str, columns: dict[str, dict[str, float]]) -> None:
    print(f"| {title} | {' | '.join(columns)} |\n|---|{'---:|' * len(columns)}")
    for row in next(iter(columns.values()), {}):
        cells = (column[row] for column in columns.values())
        print(f"| {row} | {' | '.join(f'{cell:,.0f}' if cell >= 100 else f'{cell:.3g}' for cell in cells)} |")
    print(flush=True)


def timed[T](call: Callable[[T], object], inputs: Iterable[T], seconds: float) -> list[tuple[T, float]]:
    """Calls with each input until the time is up, but at least five times. Returns the milliseconds of each."""
    gc.freeze()  # A collection would otherwise traverse the corpus.
    samples: list[tuple[T, float]] = []
    end = time.perf_counter() + seconds
    for each in inputs:
        if (start := time.perf_counter()) > end and len(samples) >= 5:
            break
        call(each)
        samples.append((each, (time.perf_counter() - start) * 1000))
    return samples


def warmed[T](call: Callable[[T], object], inputs: list[T], seconds: float) -> list[T]:
    return [each for each, _ in timed(call, inputs, seconds)]


def latency[T](call: Callable[[T], object], inputs: list[T]) -> float:
    return median(ms for _, ms in timed(call, cycle(warmed(call, inputs, 2)), 1.5))


def loaded(home: Path, system: str, data_set: DataSet = OF_TEXTS) -> tuple[Path, float]:
    """Loads a system unless an earlier run has. Returns its directory, and the seconds that loading took."""
    data = home / f"{system}-{data_set.name}"
    stamp = data.with_suffix(".seconds")
    if not (data.exists() and stamp.exists()):
        progress(f"  loading {data.name}")
        stamp.unlink(missing_ok=True)
        shutil.rmtree(data, ignore_errors=True)
        data.mkdir()
        rows = data_set.rows()
        with closing(data_set.engines[system](data)) as engine:
            start = time.perf_counter()
            getattr(engine, data_set.loader)(rows)
            stamp.write_text(str(time.perf_counter() - start))
    progress(f"  measuring {system}")
    return data, float(stamp.read_text())


def compare(home: Path, systems: list[str], data_set: DataSet, searches: dict[str, list[Search]], title: str) -> None:
    columns, counts = {}, {}
    checked = [search for found in searches.values() for search in found[:3]]
    for system in systems:
        data, seconds = loaded(home, system, data_set)
        with closing(data_set.engines[system](data)) as engine:
            medians = {kind: latency(engine.top, found) for kind, found in searches.items()}
            columns[system] = medians | {"geometric mean": geometric_mean(medians.values()), "loading, s": seconds}
            counts[system] = [engine.count(search) for search in checked]
            if system == "annals" and engine.metric("annals_cache_evictions_total"):
                print("The data does not fit in the cache of Annals. Raise cache.memory in SETTINGS.\n")
    table(f"Ten best of {TEXTS:,} {title}, median ms", columns)
    for system in systems if "fts5" in systems else ():
        for search, count, expected in zip(checked, counts[system], counts["fts5"], strict=True):
            if abs(count - expected) > max(1, 0.02 * expected):
                print(f"MISMATCH: `{search.written()}` has {count} matches in {system}, and {expected} in fts5.\n")


def top(home: Path, systems: list[str]) -> None:
    compare(home, systems, OF_TEXTS, prepared()[1], "texts")


def fields(home: Path, systems: list[str]) -> None:
    compare(home, systems, OF_ARTICLES, texts_and_searches()[1], "entities with three attributes")


def join(home: Path, systems: list[str]) -> None:
    columns = {}
    for system in systems:
        with closing(ENGINES[system](loaded(home, system)[0])) as engine:
            columns[system] = {"any of three": latency(engine.join, prepared()[1]["any of three"])}
    table("Ten best in a category, with the year, median ms", columns)


def edits(count: int, word: str) -> list[dict[str, Any]]:
    documents = random.Random(word).choices(prepared()[0], k=count)
    return [{"doc/id": document.id, "doc/text": f"{document.text} {word}"} for document in documents]


def edit_steadily(data: Path, changes: list[dict[str, Any]]) -> dict[str, float]:
    """Commits one change per transaction, and requests index jobs meanwhile."""
    start, edited, jobs = time.monotonic(), 0, 0
    with annalsdb.connect(data / "profile.toml") as client, ThreadPoolExecutor(1) as indexer:
        job = indexer.submit(lambda: None)
        while edited < len(changes) and (elapsed := time.monotonic() - start) < EDIT_SECONDS:
            time.sleep(max(0, edited / EDITS_PER_SECOND - elapsed))
            client.database("docs").transact([changes[edited]])
            edited += 1
            if job.done() and elapsed > 1 + jobs * SECONDS_BETWEEN_JOBS:
                job.result()
                job, jobs = indexer.submit(run_index_job, data), jobs + 1
        job.result()
    return {"edits": edited, "jobs": jobs}


def views(home: Path, _: list[str]) -> None:
    searches, columns = prepared()[1], dict[str, dict[str, float]]()
    mixed = [search for turn in islice(zip(*map(cycle, searches.values()), strict=True), SAMPLES) for search in turn]

    def record(name: str, view: Any, seconds: float = 5) -> None:
        samples = timed(partial(annals.top, view=view), cycle(chosen), seconds)
        medians = {kind: median(ms for search, ms in samples if search.kind == kind) for kind in searches}
        mean, times = geometric_mean(medians.values()), sorted(ms for _, ms in samples)
        ratio = mean / columns["plain"]["geometric mean"] if columns else 1
        columns[name] = medians | {"geometric mean": mean, "ratio to plain": ratio}
        columns[name] |= {"p99": times[len(times) * 99 // 100], "maximum": times[-1], "searches": len(times)}

    def warm(view: Any) -> Any:
        timed(partial(annals.top, view=view), chosen, 15)
        return view

    with tempfile.TemporaryDirectory(dir=home) as scratch:  # The edits must not change the data that is kept.
        data = Path(shutil.copytree(loaded(home, "annals")[0], f"{scratch}/annals"))
        with closing(Annals(data)) as annals, ProcessPoolExecutor(1, get_context("spawn")) as editor:
            chosen = warmed(annals.top, mixed, 4)
            record("plain", annals.db)
            with annalsdb.connect(data / "profile.toml", access_key=annals.tenant_key()) as tenant:
                record("tenant policy", warm(tenant.database("docs")))
            before, changes = annals.db.sync(), edits(TEXTS * 3 // 100, "edited")
            annals.db.pipeline(changes[start : start + 1000] for start in range(0, len(changes), 1000))
            run_index_job(data)
            record("as of before 3% were edited", warm(annals.db.as_of(before)))
            editor.submit(int).result()  # Starts the process.
            warm(annals.db)
            editing = editor.submit(edit_steadily, data, edits(EDIT_SECONDS * EDITS_PER_SECOND, "revised"))
            record("during edits", annals.db, EDIT_SECONDS)
            done = editing.result()
    table("Annals, ten best, ms", columns)
    print(f"There were {done['edits']} edits and {done['jobs']} requested index jobs in {EDIT_SECONDS} s.\n")


def cold(home: Path, _: list[str]) -> None:
    (documents, searches), data = prepared(), loaded(home, "annals")[0]
    size, opening, first = sum(len(document.text.encode()) for document in documents), [], []
    for search in searches["rare word"][:3]:
        with closing(Annals(data)) as annals:
            annals.db.pull("[:db/ident]", annalsdb.kw("doc/text"))
            opening.append(annals.metric(READ_BYTES))
            annals.top(search)
            first.append(annals.metric(READ_BYTES) - opening[-1])
    read = {"opening the database": median(opening), "first search after a restart: rare word": median(first)}
    with closing(Annals(data, f"cache.memory={size // 10}")) as annals:
        for kind, found in searches.items():
            timed(annals.top, found[1::2], 1)  # No search is repeated.
            before, count = annals.metric(READ_BYTES), len(timed(annals.top, found[::2], 2))
            read[f"mean with a cache of 10% of the text: {kind}"] = (annals.metric(READ_BYTES) - before) / count
    shares = {row: 100 * each / size for row, each in read.items()}
    table(f"Annals, reads from the store for {size / 1e6:.1f} MB of text", {"bytes": read, "% of the text": shares})


def nearest(home: Path, systems: list[str]) -> None:
    targets, columns, answers = vectors(50, 4), {}, []
    for system in systems:
        data, seconds = loaded(home, system, OF_VECTORS)
        with closing(ENGINES[system](data)) as engine:
            columns[system] = {"median ms": latency(engine.nearest, targets), "loading, s": seconds}
            answers.append([set(engine.nearest(target)) for target in targets[:10]])
    table(f"Nearest ten of {VECTORS:,} vectors of 384 floats", columns)
    if len(answers) > 1:
        print("Both return the same ids.\n" if answers[0] == answers[1] else "MISMATCH: the ids differ.\n")


def main() -> None:
    parts: dict[str, tuple[Callable[[Path, list[str]], None], str]] = {
        "top": (top, "annals fts5 postgres tantivy"),
        "fields": (fields, "annals fts5 postgres"),
        "join": (join, "annals fts5 postgres"),
        "views": (views, "annals"),
        "cold": (cold, "annals"),
        "vectors": (nearest, "annals pgvector"),
    }
    if unknown := ({*sys.argv[1:]} - {*parts}) | ({*SYSTEMS} - {*ENGINES}):
        sys.exit(f"unknown: {', '.join(unknown)}. The parts are {', '.join(parts)}; the systems {', '.join(ENGINES)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stops the servers.
    with tempfile.TemporaryDirectory() as scratch:
        home = Path(os.environ.get("KEEP") or scratch).resolve()
        home.mkdir(parents=True, exist_ok=True)
        home.chmod(home.stat().st_mode | 0o011)  # Under root, PostgreSQL runs as another user.
        for name in sys.argv[1:] or parts:
            part, supported = parts[name]
            if systems := [system for system in supported.split() if system in SYSTEMS]:
                progress(name)
                part(home, systems)


if __name__ == "__main__":
    main()
