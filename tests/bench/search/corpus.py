"""The texts, searches and vectors. All are the same in every run."""

import base64
import gzip
import json
import os
import random
import re
import struct
import unicodedata
from collections import Counter
from collections.abc import Iterator
from functools import cache
from itertools import islice, pairwise
from pathlib import Path
from typing import NamedTuple

WORK = Path(os.environ["WORK"])
TEXTS, VECTORS = int(os.environ.get("TEXTS", 1_000_000)), int(os.environ.get("VECTORS", 100_000))
VECTOR = struct.Struct("<384f")
SAMPLES = 300
WEIGHTS = {"title": 3, "author": 2, "body": 1}
# The kinds of search that only the part `fields` has.
BOTH, PREFIX = "two required words from different attributes", "prefix of four letters"


class Document(NamedTuple):
    id: int
    text: str
    category: str
    year: int
    tenant: str


class Article(NamedTuple):
    id: int
    title: str
    author: str
    body: str


class Search(NamedTuple):
    kind: str
    words: list[str]

    def written(self, any_of: str = " ") -> str:
        if self.kind == "phrase":
            return '"' + " ".join(self.words) + '"'
        return (" AND " if self.kind == BOTH else any_of).join(self.words) + ("*" if self.kind == PREFIX else "")


def entries() -> Iterator[bytes]:
    """Yields the paragraphs of GCIDE, then the entries of the other dictionaries."""
    folder = WORK / "dictionaries/usr/share/dictd"
    yield from re.split(rb"\n\s*\n", gzip.decompress((folder / "gcide.dict.dz").read_bytes()))
    for name in "wn", "freedict-eng-deu", "freedict-deu-eng":
        content = gzip.decompress((folder / f"{name}.dict.dz").read_bytes())
        for line in (folder / f"{name}.index").read_bytes().splitlines():
            start, size = (int.from_bytes(base64.b64decode(n.rjust(8, b"A"))) for n in line.split(b"\t")[1:3])
            yield content[start : start + size]


def distinct_texts() -> Iterator[str]:
    seen = {""}
    for entry in entries():
        if (text := " ".join(entry.decode(errors="replace").split())) not in seen:
            seen.add(text)
            yield text


def divided(text: str) -> tuple[str, str, str]:
    """Splits a text into a title (at most the first four words), an author (at most the last two) and a body."""
    words = text.split()
    start, end = min(4, (len(words) + 2) // 3), len(words) - min(2, len(words) // 3)
    return " ".join(words[:start]), " ".join(words[end:]), " ".join(words[start:end])


def unaccented(word: str) -> str:
    return unicodedata.normalize("NFKD", word.casefold()).encode("ascii", "ignore").decode()


def comparable_prefixes(counts: Counter[str]) -> set[str]:
    """The prefixes of four letters whose matches grow by less than 1% in a system that ignores accents."""
    exact, accented = Counter[str](), Counter[str]()
    for word, count in counts.items():
        if word[:4].isascii():
            exact[word[:4]] += count
        else:
            accented[unaccented(word)[:4]] += count
    return {start for start in exact if re.fullmatch("[a-z]{4}", start) and 100 * accented[start] < exact[start]}


def choose_searches(texts: list[str]) -> dict[str, list[list[str]]]:
    split, rng = re.compile(r"[^\W_]+").findall, random.Random(1)
    counts = Counter(word for text in texts for word in set(split(text.lower())))
    # The systems disagree on whether a search for "fur" finds "für", so such words are left out.
    folded = {unaccented(w) for w in counts if not w.isascii()}
    usable = sorted(w for w in counts if re.fullmatch("[a-z]{3,20}", w) and w not in folded)

    def words(least: float, most: float) -> list[str]:
        found = [word for word in usable if least <= counts[word] <= most]
        return rng.sample(found, len(found))

    scale = min(1, len(texts) / 250_000)  # A small corpus has too few frequent words.
    medium, in_phrases = words(500 * scale, 2000 * scale), set(words(100 * scale, 60_000 * scale))
    pairs = ([p for p in pairwise(split(text.lower())) if {*p} <= in_phrases] for text in rng.choices(texts, k=5000))
    searches = {
        "rare word": [[word] for word in words(10, 30)],
        "medium word": [[word] for word in medium],
        "any of three": [rng.sample(medium, 3) for _ in range(SAMPLES)],
        "common word": [[word] for word in words(10_000 * scale, 60_000 * scale)],
        "phrase": [list(pair) for pair in dict.fromkeys(rng.choice(found) for found in pairs if found)],
    }
    # These words come from one text, so that they are as frequent as in the corpus, and each search finds something.
    sampled = [[split(part.lower()) for part in divided(text)] for text in rng.choices(texts, k=5000)]
    across = ([(x, y) for x in title for y in body if x != y and {x, y} <= in_phrases] for title, _, body in sampled)
    searches[BOTH] = [list(pair) for pair in dict.fromkeys(rng.choice(found) for found in across if found)]
    comparable = comparable_prefixes(counts)
    typed = (word[:4] for title, _, _ in sampled for word in title[:1] if len(word) > 4 and word[:4] in comparable)
    searches[PREFIX] = [[prefix] for prefix in dict.fromkeys(typed)]
    return searches


@cache
def texts_and_searches() -> tuple[list[str], dict[str, list[Search]]]:
    file = WORK / f"dictionaries/searches-{TEXTS}.json"
    if not file.exists():
        texts = list(islice(distinct_texts(), TEXTS))
        if len(texts) < TEXTS:
            raise SystemExit(f"the dictionaries have only {len(texts)} texts")
        file.with_suffix(".new").write_text(json.dumps([texts, choose_searches(texts)]))
        file.with_suffix(".new").rename(file)
    texts, searches = json.loads(file.read_text())
    return texts, {kind: [Search(kind, words) for words in found[:SAMPLES]] for kind, found in searches.items()}


@cache
def prepared() -> tuple[list[Document], dict[str, list[Search]]]:
    """Returns the documents, and the searches of each kind that applies to one attribute."""
    (texts, searches), pick = texts_and_searches(), random.Random(2).randrange
    return (
        [Document(n, text, f"c{pick(20)}", pick(1900, 2025), f"t{pick(10)}") for n, text in enumerate(texts)],
        {kind: found for kind, found in searches.items() if kind not in (BOTH, PREFIX)},
    )


@cache
def articles() -> list[Article]:
    return [Article(n, *divided(text)) for n, text in enumerate(texts_and_searches()[0])]


@cache
def vectors(count: int, seed: int) -> list[bytes]:
    draw = random.Random(seed).random
    return [VECTOR.pack(*[draw() - 0.5 for _ in range(384)]) for _ in range(count)]
