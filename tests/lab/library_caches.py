"""Keeps results that botocore would compute again for each session, and moto for each answer.

A real zkboot process makes one session. The tests make thousands, in their own process and in the machines' forks. Booted
instances run botocore without these caches.
"""

from collections.abc import Callable, Hashable
from functools import cache
from typing import Any


def cache_by_key(function: Callable[..., Any], key_of: Callable[..., Hashable]) -> Callable[..., Any]:
    """Return a function that calls `function` only once for each key. `key_of` gets the same arguments."""
    results: dict[Hashable, Any] = {}

    def cached(*arguments: Any, **keywords: Any) -> Any:
        key = key_of(*arguments, **keywords)
        if key not in results:
            results[key] = function(*arguments, **keywords)
        return results[key]

    return cached


@cache
def add_caches_to_botocore() -> None:
    """Share the events' aliases, the checks of their handlers, the clients' methods, and the parsed rules of each endpoint."""
    from botocore import client, endpoint_provider, hooks

    hooks.EventAliaser._alias_event_name = hooks.EventAliaser(None)._alias_event_name
    hooks.accepts_kwargs = cache_by_key(hooks.accepts_kwargs, lambda handler: getattr(handler, "__code__", type(handler)))
    client.ClientCreator._create_api_method = cache_by_key(
        client.ClientCreator._create_api_method, lambda creator, method, operation, service: (service.service_name, operation)
    )
    parse_rules = endpoint_provider.RuleSet
    parsed: list[tuple[dict[str, Any], Any]] = []  # a description is no valid key of a dict

    def parse_rules_once(**description: Any) -> Any:
        for known, rules in parsed:
            if known == description:
                return rules
        rules = parse_rules(**description)
        parsed.append((description, rules))
        return rules

    endpoint_provider.RuleSet = parse_rules_once


@cache
def add_caches_to_moto() -> None:
    """Remember under which names moto looks for each field of an answer in its own objects, and which actions it has."""
    from moto.core import responses
    from moto.core.serialize import XFormedAttributePicker

    # The key has the names too, because the lab adds actions to moto's classes and removes them again.
    responses.method_names_from_class = cache_by_key(responses.method_names_from_class, lambda service: (service, *dir(service)))
    list_names = XFormedAttributePicker.get_possible_keys
    XFormedAttributePicker.get_possible_keys = cache_by_key(
        lambda picker, field: tuple(dict.fromkeys(list_names(picker, field))),
        lambda picker, field: (field.operation_model, field.key_path, field.key, field.shape.name, type(field.obj)),
    )
