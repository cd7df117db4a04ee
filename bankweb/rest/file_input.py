"""A file field that shows its size limit. A script in the browser checks the size before the upload."""

from typing import Any, Final

from django import forms
from django.conf import settings
from django.template.defaultfilters import filesizeformat
from django.templatetags.static import static
from django.utils.html import format_html
from django.utils.safestring import SafeString

FORM_OVERHEAD_BYTES: Final = 16 << 10
"""The part of the body limit that is reserved for the form's other fields and the multipart boundaries."""


class LimitedFileInput(forms.FileInput):
    """Django's ``FileInput``, with a hint that shows the size limit.

    A script checks the size before the upload. Without JavaScript, the server refuses an oversized file.
    """

    def render(self, name: str, value: Any, attrs: Any = None, renderer: Any = None) -> SafeString:
        file_bytes_max = settings.BODY_BYTES_MAX - FORM_OVERHEAD_BYTES
        input_id = (attrs or {}).get("id", f"id_{name}")
        hint_id = f"{input_id}_most"
        attributes = {**(attrs or {}), "data-bytes-max": file_bytes_max, "aria-describedby": hint_id}
        return format_html(
            '<small class="hint" id="{}">At most {}</small>{}<script type="module" src="{}"></script>',
            hint_id,
            filesizeformat(file_bytes_max),
            super().render(name, value, attributes, renderer),
            static("js/shell/filesize.js"),
        )
