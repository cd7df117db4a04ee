"""The one way to pay: a request is checked, claims its key, is sent, and is resolved if no answer comes."""
