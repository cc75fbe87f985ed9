"""Prints values as `annals` does. Independent of the storage format."""

import base64
import json
import struct
from datetime import UTC, datetime, timedelta
from typing import Any


def text(tag: int, value: Any) -> str:
    match tag:
        case 0:
            return "nil"
        case 1:
            return "true" if value else "false"
        case 4:
            return f"{value}N"
        case 5:
            return f"#float {double(shortest(value))}"
        case 6:
            return double(value)
        case 7:
            return f"{value}M"
        case 8:
            instant = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=value)
            return f'#inst "{instant:%Y-%m-%dT%H:%M:%S}.{value % 1000:03}-00:00"'
        case 9:
            return f'#uuid "{value}"'
        case 10:
            return f":{value}"
        case 12:
            return json.dumps(value, ensure_ascii=False)
        case 13:
            return f"#uri {json.dumps(value, ensure_ascii=False)}"
        case 14:
            return f'#bytes "{base64.b64encode(value).decode()}"'
        case 15:
            return f"[{' '.join(text(*slot) for slot in value)}]"
        case _:
            return str(value)


def double(value: float) -> str:
    if value != value or abs(value) == float("inf"):
        return {"nan": "##NaN", "inf": "##Inf", "-inf": "##-Inf"}[str(value)]
    return repr(value).replace("e+", "e").replace("e-0", "e-")


def shortest(value: float) -> float:
    """The double with the fewest digits that is `value` as a float."""
    texts = (f"{value:.{digits}g}" for digits in range(1, 10))
    return next((float(text) for text in texts if struct.pack("<f", float(text)) == struct.pack("<f", value)), value)
