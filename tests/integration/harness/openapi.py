"""Validates the API's responses against its own description, docs/reference/openapi.yaml."""

import datetime
import functools
import re

import jsonschema
import yaml

from harness.cluster import ROOT

FILE = ROOT / "docs" / "reference" / "openapi.yaml"


def to_json_schema(node, closed):
    """Converts OpenAPI's `nullable`. With `closed`, an object may have only the fields that are described."""
    if isinstance(node, list):
        return [to_json_schema(each, closed) for each in node]
    if not isinstance(node, dict):
        return node
    node = {name: to_json_schema(child, closed and name != "allOf") for name, child in node.items()}
    if closed and node.get("type") == "object" and "properties" in node:
        node.setdefault("additionalProperties", False)
    return {"anyOf": [{"type": "null"}, node]} if node.get("nullable") is True else node


@functools.cache
def _document():
    return yaml.load(FILE.read_text(), yaml.CSafeLoader)


@functools.cache
def description(closed=False):
    return to_json_schema(_document(), closed)


@functools.cache
def _routes(load, method):
    """Returns the templates, those with the fewest parameters first, and a pattern that has one group for each."""
    templates = sorted((each for each, methods in load()["paths"].items() if method in methods), key=lambda each: each.count("{"))
    return templates, re.compile("|".join(f"({re.sub('{.*?}', '[^/]+', each)})" for each in templates) or "(?!)")


def route_of(method, path, load=description):
    """Returns the path template that describes a request, or None. load() returns the OpenAPI description."""
    templates, pattern = _routes(load, method.lower())
    found = pattern.fullmatch(path.split("?")[0])
    return found and templates[found.lastindex - 1]


def is_for_console(method, path):
    """Returns True for the routes of the console and its users. Neon's description lacks most of them."""
    template = route_of(method, path)
    return bool(template and {"Console", "People", "Sign-in", "Sources", "Webhooks"} & set(description()["paths"][template][method.lower()]["tags"]))


def make_validator(schema, document):
    """Resolves the schema's references into `document` in advance, because jsonschema searches the document for each one."""
    targets = {}

    def resolve(node):
        if isinstance(node, list):
            return [resolve(each) for each in node]
        if not isinstance(node, dict):
            return node
        if not (reference := node.get("$ref")):
            return {name: resolve(child) for name, child in node.items()}
        if reference not in targets:
            targets[reference] = {}  # A schema may refer to itself.
            targets[reference].update(resolve(functools.reduce(dict.__getitem__, reference.split("/")[1:], document)))
        return targets[reference]

    formats = jsonschema.FormatChecker(())
    formats.checks("date-time", ValueError)(lambda text: not isinstance(text, str) or datetime.datetime.fromisoformat(text))
    return jsonschema.Draft4Validator(resolve(schema), format_checker=formats)


@functools.cache
def validator(method, template, status, closed):
    components = description(closed)["components"]
    if status >= 400:
        response = components["responses"]["Error"]
    else:
        responses = description(closed)["paths"][template][method.lower()]["responses"]
        assert str(status) in responses, f"{FILE.name} lacks status {status} of {method} {template}"
        response = responses[str(status)]
    if "$ref" in response:
        response = components["responses"][response["$ref"].split("/")[-1]]
    schema = response["content"]["application/json"]["schema"] if "content" in response else {"type": "null"}
    return make_validator(schema, description(closed))


def validate(method, path, status, body, closed=False):
    """Checks the route, the status and the body of a response. `path` is relative to /api/v2."""
    template = route_of(method, path)
    assert template or status >= 400, f"{FILE.name} lacks {method} {path}"
    validator(method, template, status, closed).validate(body)
