"""Lets one kept name take the arguments of several releases.

A *variant* is a function with the parameters of one release. A call goes to the variant that accepts its arguments.
"""

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import cache, wraps
from typing import Any, get_args, get_origin

from zkboot.legacy.parameters import former_parameter_names

Function = Callable[..., Any]


def constructor_name(cls: type) -> str:
    """The method that receives the arguments of a class."""
    return "__new__" if issubclass(cls, tuple) else "__init__"


def variants_of(target: Function) -> Sequence[Function]:
    """The variants of a function, or of a class's constructor, newest first."""
    function = getattr(target, constructor_name(target)) if isinstance(target, type) else target
    variants: Sequence[Function] = getattr(function, "variants", [function])
    return variants


def accepts(function: Function, arguments: Sequence[object], named: Mapping[str, object]) -> bool:
    """Whether the number and the names of the arguments fit the function's parameters."""
    try:
        inspect.signature(function).bind(*arguments, **named)
    except TypeError:
        return False
    return True


def choose_variant(variants: Sequence[Function], arguments: Sequence[object], named: Mapping[str, object]) -> Function:
    """The variant that accepts the arguments. If several do, the types decide, and then the newest wins.

    If none does, it is the newest variant, so that the caller gets Python's usual TypeError.
    """

    def count_wrong_types(variant: Function) -> int:
        signature = inspect.signature(variant)
        given = signature.bind(*arguments, **named).arguments
        return sum(not _has_type(value, signature.parameters[name].annotation) for name, value in given.items())

    candidates = [variant for variant in variants if accepts(variant, arguments, named)]
    return min(candidates, key=count_wrong_types, default=variants[0])


def _has_type(value: object, annotation: Any) -> bool:
    """Whether a value may be of the annotated type. A type that Python cannot check at run time accepts every value."""
    if get_origin(annotation) is tuple and get_args(annotation)[-1] is Ellipsis and isinstance(value, Sequence):
        return all(_has_type(element, get_args(annotation)[0]) for element in value)
    try:
        return annotation is inspect.Parameter.empty or isinstance(value, annotation)
    except TypeError:
        return True


def overloaded(*variants: Function) -> Function:
    """One function that takes the arguments of each variant. The newest variant comes first."""
    if former_parameter_names(variants[0]):
        variants = (variants[0], renamed(variants[0]), *variants[1:])

    present_keywords = inspect.signature(variants[0]).parameters.keys()
    differ_only_in_names = all(hasattr(variant, "present_names") for variant in variants[1:])

    @wraps(variants[0])
    def call(*arguments: Any, **named: Any) -> Any:
        # Comparing signatures is slow, and some kept methods are called for each znode.
        is_present = differ_only_in_names and named.keys() <= present_keywords
        return (variants[0] if is_present else choose_variant(variants, arguments, named))(*arguments, **named)

    call.variants = variants  # type: ignore[attr-defined]
    return call


def extend_constructor(cls: type, *former: Function) -> None:
    """Add variants to a class itself, so that its former path and its present path give the same class."""
    with_former_keywords(cls)
    _set_constructor(cls, overloaded(*variants_of(cls), *former))


def _set_constructor(cls: type, constructor: Function) -> None:
    name = constructor_name(cls)
    setattr(cls, name, staticmethod(constructor) if name == "__new__" else constructor)


def with_former_keywords(target: Any) -> Any:
    """Return a function or class that also takes the former names of its parameters. A class is changed, and returned itself."""
    return _add_renamed_variant(target) if former_parameter_names(target) and len(variants_of(target)) == 1 else target


@cache
def _add_renamed_variant(target: Function) -> Function:
    if not isinstance(target, type):
        return overloaded(target)
    _set_constructor(target, overloaded(*variants_of(target), renamed(target)))
    return target


def renamed(target: Function, /, **former_names: str) -> Function:
    """The variant of a function or a constructor in which parameters have their former names.

    These are the names in `legacy.parameters`, and still older ones that the caller gives, as in `view="words"`.
    """
    former_names = former_parameter_names(target) | former_names
    present = variants_of(target)[0]
    signature = inspect.signature(present)
    present_names = {former: name for name, former in former_names.items()}

    def call(*arguments: Any, **named: Any) -> Any:
        return present(*arguments, **{present_names.get(name, name): value for name, value in named.items()})

    parameters = [parameter.replace(name=former_names.get(name, name)) for name, parameter in signature.parameters.items()]
    vars(call).update(__signature__=signature.replace(parameters=parameters), present_names=present_names)
    return call
