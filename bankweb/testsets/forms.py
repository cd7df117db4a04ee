"""Forms of the test set pages."""

from typing import Any

from django import forms

from bankweb.rest.file_input import LimitedFileInput
from bankweb.rest.problems import Problem
from bankweb.testsets import files
from bankweb.testsets.files import Sizes
from bankweb.testsets.run import Run
from bankweb.testsets.runs import FUNCTIONS, runs


class UploadForm(forms.Form):
    """Uploads a file of test sets, and chooses the bank to run it on.

    That is either the site's live bank, or a private bank that is started with the sizes in this form.
    """

    file = forms.FileField(
        widget=LimitedFileInput(
            attrs={"accept": ".csv,.tsv,.txt,.xlsx,text/csv,text/tab-separated-values,text/plain"}
        )
    )
    clusters = forms.IntegerField(min_value=1, max_value=files.CLUSTERS_MAX, initial=3)
    nodes = forms.IntegerField(label="Nodes in each", min_value=1, max_value=files.NODES_MAX, initial=3)
    accounts = forms.IntegerField(min_value=1, max_value=files.ACCOUNTS_MAX, initial=9_000)
    balance = forms.IntegerField(
        label="Initial balance", min_value=0, max_value=files.BALANCE_MAX, initial=10
    )
    bank = forms.ChoiceField(
        choices=[("private", "a private one of these sizes"), ("shown", "the live bank")], required=False
    )

    async def create_run(self) -> Run | None:
        """Create a run of the uploaded file. The form must be valid.

        If the file or the sizes are rejected, this adds an error to the form and returns None.
        """
        values: dict[str, Any] = dict(self.cleaned_data)
        upload, on_live_bank = values.pop("file"), values.pop("bank") == "shown"
        try:
            return await runs().add(upload.name[:200], upload.read(), Sizes(**values), on_show=on_live_bank)
        except Problem as problem:
            field = "file" if problem.field == "content" else problem.field
            self.add_error(field if field in self.fields else None, problem.cause)
            return None


class PrintForm(forms.Form):
    """Chooses a function that prints the bank's state, such as PrintBalance, and its argument."""

    function = forms.ChoiceField(choices=[(name, name) for name in FUNCTIONS])
    argument = forms.CharField(required=False, max_length=40)
