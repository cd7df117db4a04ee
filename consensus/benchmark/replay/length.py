"""Formats how long a trace lasts, and how long its replay will take."""

from typing import Final

REPLAY_TARGET_S: Final = 1_800.0
UNITS: Final = (("days", 86_400.0), ("h", 3_600.0), ("min", 60.0), ("s", 1.0))


def describe_length(seconds: float, speed: float) -> str:
    description = f"{format_duration(seconds)} of trace"
    if speed != 1:
        return f"{description}; --speed {speed:.15g} makes that {format_duration(seconds / speed)}"
    if seconds < 60:
        return description
    return f"{description}; {speed_suggestion(seconds)}"


def speed_suggestion(seconds: float) -> str:
    speed = 10
    while seconds / speed >= REPLAY_TARGET_S:
        speed *= 10
    return f"--speed {speed} makes that {format_duration(seconds / speed)}"


def format_duration(seconds: float) -> str:
    for unit, unit_s in UNITS:
        # Round before comparing, so that 59.9 min is shown as 1 h.
        if round(seconds / unit_s, 1) >= 1 or unit == "s":
            value = seconds / unit_s
            number = f"{value:,.0f}" if value >= 10 else f"{round(value, 1):g}"
            label = "day" if unit == "days" and number == "1" else unit
            return f"{number} {label}"
    raise AssertionError("seconds are the last unit")
