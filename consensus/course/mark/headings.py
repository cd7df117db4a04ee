"""Patterns that recognize the column headings in files from course systems such as Moodle.

Each pattern must match a whole heading, after :func:`stem` has put it in lower case and removed its numbers.
"""

import re
from typing import Final

WHOLE_NAME: Final = re.compile("(your )?(full|student|display|vollständiger)? ?name|student")
PART_OF_NAME: Final = re.compile(".*(first|given|middle|last|family|sur|fore|vor|nach) ?name.*")
OTHER_NAME: Final = re.compile(
    "(?!.*(user|login|file|course|assignment|quiz|exercise|group|section|anmelde)).*name.*"
)
IDENTIFIER: Final = re.compile(
    "(your )?((sis |org ?defined ?)?(student|user|login|net|s)? ?id( number| nummer)?|identifier"
    "|(student|matriculation|candidate) (number|no)|user ?name|login( name)?"
    "|matrikel(nummer|nr)|(anmelde|benutzer)name)"
)
MAIL: Final = re.compile("(your )?e ?mail( address| adresse)?")
SOMEBODY_ELSE: Final = re.compile(".*(teacher|tutor|instructor|grader|marker|partner).*")
ANSWER: Final = re.compile(
    "((paste )?your |student |question )?(answer|response|link)|antwort|réponse|respuesta|online text"
    "|(your|student) solution"
)
QUESTION: Final = re.compile("question( text| title)?|frage(text)?|pregunta")
FROM_THE_TEACHER: Final = re.compile(
    "(right|correct|model|sample|example|expected|reference) (answer|response|solution)s?|answer key"
    "|richtige antwort|musterlösung|bonne réponse|réponse correcte|respuesta correcta"
    r"|(\w+ )?feedback( \w+){0,2}|(grader|grading) (notes|comments)"
)
POINTS: Final = re.compile("grade|points|bewertung|calificación")
_CHARS_MAX: Final = 300


def stem(heading: str) -> str:
    """The heading's words in lower case, without numbers. "Answer 1" and "Answer 2" have the same stem."""
    return " ".join(re.findall(r"[^\W\d_]+", heading[:_CHARS_MAX].lower()))


def is_personal(heading: str) -> bool:
    return any(each.fullmatch(stem(heading)) for each in (OTHER_NAME, MAIL)) or (
        not re.search(r"\d", heading)
        and any(each.fullmatch(stem(heading)) for each in (WHOLE_NAME, IDENTIFIER))
    )
