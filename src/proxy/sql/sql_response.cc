#include "proxy/sql/sql_response.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "proxy/session/messages.h"

namespace helium::proxy {
namespace {

// How a value is written in JSON. bigint and numeric are strings, because JavaScript's numbers would round them.
enum class JsonKind { kString, kBoolean, kNumber, kJson };

struct TypeInfo {
  uint32_t oid, array_oid;
  JsonKind kind;
};
// Source: pg_type.dat of PostgreSQL 18. A type that is not listed is a string, and so is an array of it.
constexpr TypeInfo kJsonTypes[] = {
    {16, 1000, JsonKind::kBoolean},   // boolean
    {21, 1005, JsonKind::kNumber},    // smallint
    {23, 1007, JsonKind::kNumber},    // integer
    {700, 1021, JsonKind::kNumber},   // real
    {701, 1022, JsonKind::kNumber},   // double precision
    {114, 199, JsonKind::kJson},      // json
    {3802, 3807, JsonKind::kJson},    // jsonb
    {19, 1003, JsonKind::kString},    // name
    {20, 1016, JsonKind::kString},    // bigint
    {25, 1009, JsonKind::kString},    // text
    {1042, 1014, JsonKind::kString},  // character
    {1043, 1015, JsonKind::kString},  // character varying
    {1082, 1182, JsonKind::kString},  // date
    {1114, 1115, JsonKind::kString},  // timestamp
    {1184, 1185, JsonKind::kString},  // timestamp with time zone
    {1700, 1231, JsonKind::kString},  // numeric
    {2950, 2951, JsonKind::kString},  // uuid
};

void append_scalar(std::string& out, JsonKind kind, std::string_view text) {
  const bool is_finite = text.find_first_of("NI") == text.npos;  // not NaN or Infinity
  if (kind == JsonKind::kBoolean)
    out += text == "t" ? "true" : "false";
  else if (kind == JsonKind::kJson || (kind == JsonKind::kNumber && is_finite))
    out += text;
  else
    append_json_string(out, text);
}

// Converts the output of array_out(), such as [0:1]={{1,NULL},{"a\"b",c}}. Explicit bounds are dropped.
void append_array(std::string& out, JsonKind kind, std::string_view text) {
  for (size_t at = text.find('{'); at < text.size();) {
    const char c = text[at];
    if (c == '{' || c == '}' || c == ',') {
      out += c == '{' ? '[' : c == '}' ? ']' : ',';
      ++at;
    } else if (c == '"') {
      std::string element;
      for (++at; at < text.size() && text[at] != '"'; ++at)
        element += text[at] == '\\' && at + 1 < text.size() ? text[++at] : text[at];
      append_scalar(out, kind, element);
      ++at;
    } else {
      const std::string_view element = text.substr(at, text.find_first_of(",}", at) - at);
      if (element == "NULL")
        out += "null";
      else
        append_scalar(out, kind, element);
      at += element.size();
    }
  }
}

void append_typed_value(std::string& out, uint32_t type, std::string_view text) {
  for (const TypeInfo& info : kJsonTypes) {
    if (type == info.oid) return append_scalar(out, info.kind, text);
    if (type == info.array_oid) return append_array(out, info.kind, text);
  }
  append_json_string(out, text);
}

// Returns the payload of the ErrorResponse among `messages`, or an empty string.
std::string_view find_error_response(std::string_view messages) {
  for (FieldReader fields(messages); !fields.rest().empty();) {
    const std::string_view type = fields.bytes(1), payload = fields.bytes(fields.number(4) - 4);
    if (type == "E") return payload;
  }
  return {};
}

}  // namespace

void ResultWriter::add(char type, std::string_view payload) {
  if (!std::exchange(has_begun_, true)) begin(type == 'T' ? payload : "");
  if (type == 'D') add_row(payload);
  if (type == 'C' || type == 'I') end(FieldReader(payload).text());
}

void ResultWriter::begin(std::string_view description) {
  FieldReader fields(description);
  out_ += "{\"fields\":[";
  for (uint32_t count = fields.number(2); count > 0 && !fields.is_truncated(); --count) {
    const std::string_view name = fields.text();
    const uint32_t table = fields.number(4), column = fields.number(2), type = fields.number(4);
    const uint32_t size = fields.number(2), modifier = fields.number(4);
    fields.number(2);  // the format
    out_ += columns_.empty() ? "{\"name\":" : ",{\"name\":";
    append_json_string(out_, name);
    out_ += fmt::format(R"(,"dataTypeID":{},"tableID":{},"columnID":{},"dataTypeSize":{},"dataTypeModifier":{},)"
                        R"("format":"text"}})",
                        type, table, static_cast<int16_t>(column), static_cast<int16_t>(size),
                        static_cast<int32_t>(modifier));
    columns_.push_back({std::string(name), type});
  }
  out_ += "],\"rows\":[";
}

void ResultWriter::add_row(std::string_view row) {
  FieldReader fields(row);
  fields.number(2);  // the number of columns
  if (row_count_++ > 0) out_ += ',';
  out_ += rows_as_arrays_ ? '[' : '{';
  for (const Column& column : columns_) {
    if (out_.size() > kHttpBodyBytes) return;
    if (&column != &columns_.front()) out_ += ',';
    if (!rows_as_arrays_) {
      append_json_string(out_, column.name);
      out_ += ':';
    }
    if (const uint32_t size = fields.number(4); size == UINT32_MAX)
      out_ += "null";
    else if (raw_text_)
      append_json_string(out_, fields.bytes(size));
    else
      append_typed_value(out_, column.type, fields.bytes(size));
  }
  out_ += rows_as_arrays_ ? ']' : '}';
}

// A tag is a command, followed by numbers of which the last is the number of rows: "CREATE TABLE", "INSERT 0 1".
void ResultWriter::end(std::string_view tag) {
  const std::string_view last_word = tag.substr(tag.rfind(' ') + 1);
  const bool has_count = !last_word.empty() && last_word.find_first_not_of("0123456789") == last_word.npos;
  out_ += "],\"command\":";
  append_json_string(out_, tag.substr(0, tag.find(' ')));
  out_ += fmt::format(R"(,"rowCount":{},"rowAsArray":{}}})", has_count ? last_word : "null", rows_as_arrays_);
}

HttpResponse sql_error_response(const Refusal& refusal) {
  static constexpr std::pair<char, std::string_view> kFieldNames[] = {
      {'D', "detail"}, {'P', "position"}, {'p', "internalPosition"}, {'q', "internalQuery"}, {'W', "where"},
      {'s', "schema"}, {'t', "table"},    {'c', "column"},           {'d', "dataType"},      {'n', "constraint"},
      {'F', "file"},   {'L', "line"},     {'R', "routine"}};
  const std::string_view fields = find_error_response(refusal.response);
  // The driver reports only status 400 as a database error with a code.
  HttpResponse response = http_error(400, refusal.message);
  response.body.pop_back();
  const auto add = [&response](std::string_view name, std::string_view value) {
    if (value.empty()) return;
    response.body += fmt::format(",\"{}\":", name);
    append_json_string(response.body, value);
  };
  add("code", refusal.sqlstate);
  add("severity", fields.empty() ? "ERROR" : error_field(fields, 'S'));
  add("hint", fields.empty() ? refusal.hint : error_field(fields, 'H'));
  for (const auto& [code, name] : kFieldNames) add(name, error_field(fields, code));
  response.body += '}';
  return response;
}

}  // namespace helium::proxy
