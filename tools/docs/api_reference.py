"""Writes docs/reference/api.md from docs/reference/openapi.yaml. `scripts/docs generate` runs it."""

import json
import pathlib

import yaml

REFERENCE = pathlib.Path(__file__).resolve().parents[2] / "docs" / "reference"
PAGE = REFERENCE / "api.md"

INTRODUCTION = """\
# HTTP API reference

<!-- Generated from openapi.yaml by `scripts/docs generate`. Do not edit. -->

This page lists every route of the API. The same description is available as an [OpenAPI file](openapi.yaml). For examples,
retries and status codes, read [the guide to the API](../guides/api.md).

- Paths are relative to the API's URL, which `helium status` shows. By default it is `http://127.0.0.1:7480/api/v2`.
- Send an [API key](../operations/api-keys.md) in the header `Authorization: Bearer KEY`. A read-only key can send only
  `GET` requests. An *owner key* is neither read-only nor limited to one project.
- Bodies are JSON. In the tables, `branch.name` stands for `{"branch": {"name": …}}`.
- Times follow RFC 3339, for example `2026-11-22T06:00:00Z`.
- Responses have some more fields than are listed here, because Neon's clients require them.
- A failed request returns an [Error](#error).
"""
KEYS = {"owner": "This request needs an owner key or an admin.",
        "writer": "A viewer or a read-only key cannot make this request.",
        "member": "This request needs an owner key or a member.",
        "people": "This request needs an owner key or an admin.",
        "operator": "Only the operator can make this request.",
        "account": "This request needs an owner key or any user.",
        "session": "This request needs a console session.",
        "none": "This request needs no key."}


def load():
    return yaml.load((REFERENCE / "openapi.yaml").read_text(), yaml.CSafeLoader)


def operations(description):
    """Returns (method, path, operation) for each route."""
    return [(method.upper(), path, operation) for path, item in description["paths"].items()
            for method, operation in item.items() if method != "parameters"]


def type_text(schema):
    if "oneOf" in schema:
        return " or ".join(map(type_text, schema["oneOf"]))
    if "$ref" in schema:
        name = schema["$ref"].split("/")[-1]
        return f"[{name}](#{name.lower()})"
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"])
    if "items" in schema:
        return f"array of {type_text(schema['items'])}"
    if "additionalProperties" in schema:
        return "object of strings"
    if "maximum" in schema:
        return f"{schema['type']}, {schema['minimum']} to {schema['maximum']}"
    if "minimum" in schema:
        return f"{schema['type']}, at least {schema['minimum']}"
    return "time" if schema.get("format") == "date-time" else schema["type"]


def fields(schema, prefix=""):
    """Yields (dotted name, schema, whether it is required) for the fields of an object and of its inner objects."""
    for name, field in schema.get("properties", {}).items():
        if "properties" in field:
            yield from fields(field, f"{prefix}{name}.")
        else:
            yield prefix + name, field, name in schema.get("required", [])


def table(heading, rows, required="**Required.**"):
    lines = [f"| {heading} | Type | Description |", "| --- | --- | --- |"]
    for name, schema, is_required in rows:
        sentences = [required if is_required else "", schema.get("description", "")]
        if "default" in schema:
            sentences.append("Default: `{}`.".format(json.dumps(schema["default"]).strip('"')))
        lines.append(f"| `{name}` | {type_text(schema)} | {' '.join(filter(None, sentences))} |")
    return "\n".join(lines)


def response_text(status, response):
    if "content" not in response:
        return f"**Response {status}:** {response['description']}"
    schema = response["content"]["application/json"]["schema"]
    parts = ", ".join(f"`{name}` ({type_text(field)})" for name, field, _ in fields(schema))
    return f"**Response {status}:** {parts or type_text(schema)}"


def operation_blocks(method, path, operation):
    yield f"### {operation['summary']}"
    yield f"`{method} {path}`"
    yield " ".join(filter(None, [operation.get("description"), KEYS.get(operation.get("x-key"))]))
    if "parameters" in operation:
        yield table("Query parameter", [(each["name"], each["schema"] | {"description": each["description"]}, each.get("required"))
                                        for each in operation["parameters"]])
    if "requestBody" in operation:
        yield table("Body field", fields(operation["requestBody"]["content"]["application/json"]["schema"]))
    for status, response in operation["responses"].items():
        if status != "default":
            yield response_text(status, response)


def render():
    description = load()
    blocks = [INTRODUCTION.strip()]
    for tag in description["tags"]:
        blocks += [f"## {tag['name']}", tag.get("description")]
        for method, path, operation in operations(description):
            if tag["name"] in operation["tags"]:
                blocks += operation_blocks(method, path, operation)
    blocks.append("## Objects")
    for name, schema in description["components"]["schemas"].items():
        blocks += [f"### {name}", table("Field", fields(schema), "Always present.")]
    return "\n\n".join(filter(None, blocks)) + "\n"


if __name__ == "__main__":
    PAGE.write_text(render())
