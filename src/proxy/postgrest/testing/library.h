// The catalog of a small library, for tests. A book has an author and an editor, and tags through a join table. The
// view `title` shows some columns of `book` under other names.

#pragma once

namespace helium::postgrest {

inline constexpr const char* kLibraryCatalog = R"({
  "tables": [
    {"id": "1", "name": "book", "sql_name": "public.book", "is_exposed": true, "columns": [
      {"name": "id", "type": "integer", "default": "7"}, {"name": "author", "type": "integer"},
      {"name": "editor", "type": "integer"}, {"name": "data", "type": "jsonb", "output": "jsonb_out"}]},
    {"id": "2", "name": "person", "sql_name": "public.person", "is_exposed": true,
     "columns": [{"name": "id", "type": "integer"}]},
    {"id": "3", "name": "tag", "sql_name": "public.tag", "is_exposed": true,
     "columns": [{"name": "id", "type": "integer"}]},
    {"id": "5", "name": "title", "sql_name": "public.title", "is_exposed": true,
     "columns": [{"name": "number", "type": "integer"}, {"name": "writer", "type": "integer"}]}],
  "functions": [
    {"name": "f", "names": ["a", "b"], "types": [{"type": "integer", "is_scalar": true}, {"type": "text[]"}],
     "required_count": 1, "is_volatile": true, "table_id": "0"},
    {"name": "books", "required_count": 0, "returns_set": true, "returns_columns": true, "table_id": "1"}],
  "relations": [
    {"id": "1", "name": "book", "is_exposed": true}, {"id": "2", "name": "person", "is_exposed": true},
    {"id": "3", "name": "tag", "is_exposed": true}, {"id": "4", "name": "book_tag", "is_exposed": true},
    {"id": "5", "name": "title", "is_view": true, "is_exposed": true, "origins": [
      {"column": "number", "source_id": "1", "source_column": "id"},
      {"column": "writer", "source_id": "1", "source_column": "author"}]}],
  "keys": [
    {"kind": "p", "name": "book_key", "table_id": "1", "columns": ["id"]},
    {"kind": "p", "name": "book_tag_key", "table_id": "4", "columns": ["book", "tag"]},
    {"kind": "f", "name": "by_author", "table_id": "1", "columns": ["author"],
     "target_id": "2", "target_columns": ["id"]},
    {"kind": "f", "name": "by_editor", "table_id": "1", "columns": ["editor"],
     "target_id": "2", "target_columns": ["id"]},
    {"kind": "f", "name": "to_book", "table_id": "4", "columns": ["book"], "target_id": "1", "target_columns": ["id"]},
    {"kind": "f", "name": "to_tag", "table_id": "4", "columns": ["tag"], "target_id": "3", "target_columns": ["id"]}]})";

}  // namespace helium::postgrest
