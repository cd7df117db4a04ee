"""What an operator does to a bank's nodes: survey, form, roll out, replace and retire them."""
