"""A node's logs: one JSON object per line on stderr, not synced to disk.

``structlog`` formats the records of the standard library's loggers. When it is imported, it also imports
optional libraries such as ``rich``, if they are installed. These account for three quarters of its import
time and for 15 MB of memory. A node does not need them, so this module hides them during the import.
"""

import logging
import sys
from typing import Any, Final

import msgspec

_UNNEEDED_MODULES: Final = ("rich", "better_exceptions", "colorama", "greenlet", "twisted")
_encode_json: Final = msgspec.json.Encoder(enc_hook=str).encode


def configure(node: int, level: str = "INFO") -> None:
    structlog = _import_structlog()

    def add_node_id(logger: Any, method: str, event: dict[str, Any]) -> dict[str, Any]:
        return {"node": node, **event}

    formatter = structlog.stdlib.ProcessorFormatter(
        foreign_pre_chain=[
            structlog.stdlib.add_log_level,
            structlog.stdlib.add_logger_name,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
        ],
        processors=[
            structlog.stdlib.ProcessorFormatter.remove_processors_meta,
            structlog.processors.format_exc_info,
            add_node_id,
            structlog.processors.JSONRenderer(serializer=_serialize),
        ],
    )
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(formatter)
    root_logger = logging.getLogger()
    root_logger.handlers = [handler]
    root_logger.setLevel(level)


def _serialize(event: dict[str, Any], **_: Any) -> str:
    return _encode_json(event).decode()


def _import_structlog() -> Any:
    hidden_modules = [name for name in _UNNEEDED_MODULES if name not in sys.modules]
    for name in hidden_modules:
        sys.modules[name] = None  # type: ignore[assignment]  # the documented way to make an import fail
    try:
        import structlog
    finally:
        for name in hidden_modules:
            del sys.modules[name]
    return structlog
