"""A stand-in for the Django site in client tests."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class FakeSite:
    """A real HTTP server that records requests and returns canned responses."""

    def __init__(self) -> None:
        self.received_requests: list[tuple[str, str, Any, dict[str, str]]] = []
        """The method, path, JSON body and headers of each request."""
        self.answers: dict[str, tuple[int, Any]] = {}
        """The status and body to return for each path. A body that is not bytes is sent as JSON."""
        site = self

        class Handler(BaseHTTPRequestHandler):
            def _serve(self) -> None:
                length = int(self.headers.get("Content-Length") or 0)
                body = json.loads(self.rfile.read(length)) if length else None
                site.received_requests.append((self.command, self.path, body, dict(self.headers)))
                status, answer = site.answers.get(
                    self.path, (404, {"code": "not_found", "detail": "nothing there"})
                )
                data = answer if isinstance(answer, bytes) else json.dumps(answer).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(data)))
                self.end_headers()
                self.wfile.write(data)

            do_GET = do_POST = _serve

            def log_message(self, *args: Any) -> None: ...

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        poll_interval_s = 0.01
        threading.Thread(target=self.server.serve_forever, args=(poll_interval_s,), daemon=True).start()
