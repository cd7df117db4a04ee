"""Draws mutants, and puts them into the functions of this process. No file is changed.

A mutant changes one operator or constant, drops a part of a condition, skips a branch, or deletes a
statement.
"""

import ast
import builtins
import copy
import difflib
import gc
from pathlib import Path
from random import Random
from types import CodeType, FunctionType
from typing import NamedTuple


def _both_ways(*pairs):
    return dict(pairs) | {second: first for first, second in pairs}


COMPARISONS = _both_ways(
    (ast.Lt, ast.LtE), (ast.Gt, ast.GtE), (ast.Eq, ast.NotEq), (ast.In, ast.NotIn), (ast.Is, ast.IsNot)
)
OPERATORS = _both_ways((ast.Add, ast.Sub), (ast.Mult, ast.FloorDiv), (ast.BitOr, ast.BitAnd))
NAMES = _both_ways(("min", "max"), ("any", "all"))


class Mutant(NamedTuple):
    path: Path
    old: ast.AST
    new: ast.AST

    def diff(self, root):
        old, name = self.old, str(self.path.relative_to(root))
        lines = self.path.read_bytes().splitlines(keepends=True)  # columns count bytes
        before = b"".join(lines[: old.lineno - 1]) + lines[old.lineno - 1][: old.col_offset]
        after = lines[old.end_lineno - 1][old.end_col_offset :] + b"".join(lines[old.end_lineno :])
        texts = (b"".join(lines), before + ast.unparse(self.new).encode() + after)
        return "".join(difflib.unified_diff(*(text.decode().splitlines(True) for text in texts), name, name))


def draw(paths, count, seed):
    """Every possible mutant is equally likely. A larger count begins with the same ones."""
    mutants = [
        Mutant(path, old, new)
        for path in paths
        for node in _in_functions(ast.parse(path.read_bytes()))
        for old, new in _changes(node)
    ]
    Random(seed).shuffle(mutants)
    return mutants[:count]


def _in_functions(node, is_inside=False):
    """All but assertions, logging, annotations, patterns and the texts of errors."""
    if isinstance(node, ast.Assert | ast.JoinedStr | ast.pattern):
        return
    if isinstance(node, ast.Expr) and ast.unparse(node).startswith(("_log.", "super()")):
        return
    if is_inside:
        yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    for child in node.body if is_function else ast.iter_child_nodes(node):
        if not isinstance(node, ast.Raise) and child is not getattr(node, "annotation", None):
            yield from _in_functions(child, is_inside or is_function)


def _changes(node):
    def changed(**fields):
        new = copy.copy(node)
        vars(new).update(fields)
        return node, new

    match node:
        case ast.Compare(ops=ops):
            for i, op in enumerate(ops):
                yield changed(ops=[*ops[:i], COMPARISONS[type(op)](), *ops[i + 1 :]])
        case ast.BoolOp(values=values):
            for i in range(len(values)):
                rest = values[:i] + values[i + 1 :]
                yield changed(values=rest) if len(rest) > 1 else (node, rest[0])
        case ast.BinOp(op=op) if type(op) in OPERATORS:
            yield changed(op=OPERATORS[type(op)]())
        case ast.UnaryOp(operand=operand):
            yield node, operand
        case ast.Name(id=name, ctx=ast.Load()) if name in NAMES:
            yield changed(id=NAMES[name])
        case ast.Constant(value=int(value)):
            yield changed(value=not value if isinstance(value, bool) else value + 1)
        case ast.If(test=test) | ast.IfExp(test=test):
            yield test, ast.Constant(False)
        case (
            ast.Expr(value=ast.Call() | ast.Await())
            | ast.Assign(targets=[ast.Attribute() | ast.Subscript(), *_])
            | ast.AugAssign()
            | ast.Delete()
        ):
            yield node, ast.Pass()


def install(mutant):
    _rewrite(mutant.path, lambda node: mutant.new if _place(node) == _place(mutant.old) else node)


def install_probes(mutants):
    """Returns a set that gets the number of each of ``mutants`` whose original code runs."""
    reached = set()
    builtins.note_mutants = reached.update
    for path in {mutant.path for mutant in mutants.values()}:
        numbers = {}
        for number, mutant in mutants.items():
            if mutant.path == path:
                numbers.setdefault(_place(mutant.old), []).append(number)

        def with_probe(node, numbers=numbers):
            if _place(node) not in numbers:
                return node
            argument = ast.Constant(tuple(numbers[_place(node)]))
            probe = ast.Call(ast.Name("note_mutants", ast.Load()), [argument], [])
            return (
                [ast.Expr(probe), node] if isinstance(node, ast.stmt) else ast.BoolOp(ast.Or(), [probe, node])
            )

        _rewrite(path, with_probe)
    return reached


def _place(node):
    return type(node), *(getattr(node, name) for name in node._attributes)


def _rewrite(path, replace):
    """Swap the code of the module's functions, so that every reference to them sees the change."""

    class Rewriter(ast.NodeTransformer):
        def visit(self, node):
            return replace(self.generic_visit(node))

    tree = ast.fix_missing_locations(Rewriter().visit(ast.parse(path.read_bytes())))
    codes = {(code.co_qualname, code.co_firstlineno): code for code in _codes(compile(tree, path, "exec"))}
    gc.unfreeze()
    functions = [
        each
        for each in gc.get_objects()
        if type(each) is FunctionType and each.__code__.co_filename == str(path)
    ]
    gc.freeze()
    assert functions, f"{path} is not imported"
    for function in functions:
        if "<" not in function.__code__.co_qualname:  # an inner function is a part of its outer one
            function.__code__ = codes[function.__code__.co_qualname, function.__code__.co_firstlineno]


def _codes(code):
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)
