#include "proxy/postgrest/body.h"

#include <map>
#include <nlohmann/json.hpp>
#include <set>

namespace helium::postgrest {
namespace {

constexpr size_t kColumnsMax = 1600;  // MaxHeapAttributeNumber in PostgreSQL's htup_details.h

[[noreturn]] void reject_body(std::string_view message) { reject(400, "PGRST102", message); }

// Finds the keys of a JSON object, or of the first object in an array. It stores no values, so its memory is bounded.
struct RowKeys final : nlohmann::json_sax<nlohmann::json> {
  std::set<std::string> first, current;
  bool is_array = false, is_uniform = true, has_only_objects = true;
  size_t depth = 0, row_count = 0;

  size_t row_depth() const { return is_array ? 2 : 1; }
  bool value() {
    has_only_objects &= depth >= row_depth();
    return true;
  }
  bool null() override { return value(); }
  bool boolean(bool) override { return value(); }
  bool number_integer(int64_t) override { return value(); }
  bool number_unsigned(uint64_t) override { return value(); }
  bool number_float(double, const std::string&) override { return value(); }
  bool string(std::string&) override { return value(); }
  bool binary(binary_t&) override { return false; }
  bool start_object(size_t) override { return ++depth; }
  bool end_object() override {
    if (depth-- != row_depth()) return true;
    if (row_count++ == 0)
      first.swap(current);
    else
      is_uniform &= first == current;
    current.clear();
    return true;
  }
  bool start_array(size_t) override {
    if (depth == 0)
      is_array = true;
    else
      value();
    return ++depth;
  }
  bool end_array() override { return depth--; }
  bool key(std::string& name) override {
    if (depth != row_depth()) return true;
    if (current.size() == kColumnsMax || name.size() > 1000 || name.contains('\0'))
      reject_body("An object has too many keys, or an invalid key");
    current.insert(name);
    return true;
  }
  bool parse_error(size_t, const std::string&, const nlohmann::detail::exception&) override { return false; }
};

// Reads one line of fields, and removes it from `text`.
Names take_csv_line(std::string_view& text) {
  Names fields(1);
  bool is_quoted = false;
  while (!text.empty()) {
    const char c = text.front();
    text.remove_prefix(1);
    if (is_quoted && c == '"') {
      is_quoted = text.starts_with('"');
      if (is_quoted) {
        fields.back() += c;
        text.remove_prefix(1);
      } else if (!text.empty() && !std::string_view(",\r\n").contains(text.front())) {
        reject_body("A CSV field continues after its closing quote");
      }
    } else if (is_quoted) {
      fields.back() += c;
    } else if (c == '"') {
      if (!fields.back().empty()) reject_body("A CSV field that contains a quote must be in quotes");
      is_quoted = true;
    } else if (c == ',') {
      if (fields.size() == kColumnsMax) reject_body("A CSV line has too many fields");
      fields.emplace_back();
    } else if (c == '\n') {
      break;
    } else if (c != '\r' || !text.starts_with('\n')) {
      fields.back() += c;
    }
  }
  if (is_quoted) reject_body("A CSV field has no closing quote");
  return fields;
}

// Unlike json_string(), it copies invalid UTF-8, which the check of the JSON then rejects.
void append_exact_string(std::string& json, std::string_view text) {
  json += '"';
  for (const char c : text) {
    if (c == '"' || c == '\\' || static_cast<unsigned char>(c) < ' ')
      json.append("\\u00").append(1, static_cast<char>('0' + c / 16)) += "0123456789abcdef"[c % 16];
    else
      json += c;
  }
  json += '"';
}

// Appends an object of strings. If `null_word` is set, that value becomes null.
void append_object(std::string& json, const Names& keys, const Names& values, const char* null_word) {
  constexpr size_t kConvertedBytesMax = 32 << 20;
  json += '{';
  for (size_t i = 0; i < keys.size(); ++i) {
    if (i > 0) json += ',';
    append_exact_string(json, keys[i]);
    json += ':';
    if (null_word != nullptr && values[i] == null_word)
      json += "null";
    else
      append_exact_string(json, values[i]);
    if (json.size() > kConvertedBytesMax) reject(413, "PGRST102", "The body is too large", "", "Send fewer rows.");
  }
  json += '}';
}

std::string csv_to_json(std::string_view text) {
  if (text.empty()) reject_body("The CSV body has no header");
  // Each row repeats the header's names, so a small body could otherwise cause much work.
  const size_t json_bytes_max = 100 * text.size() + (64 << 10);
  const Names header = take_csv_line(text);
  std::string json = "[";
  while (!text.empty()) {
    const Names fields = take_csv_line(text);
    if (fields.size() == 1 && fields[0].empty()) continue;
    if (fields.size() != header.size()) reject_body("All lines must have same number of fields");
    if (json.size() > 1) json += ',';
    append_object(json, header, fields, "NULL");
    if (json.size() > json_bytes_max) reject(413, "PGRST102", "The body is too large", "", "Send the rows as JSON.");
  }
  return json + "]";
}

std::string form_to_json(const Pairs& fields) {
  Names keys, values;
  for (const auto& [key, value] : fields) {
    keys.push_back(key);
    values.push_back(value);
  }
  std::string json;
  append_object(json, keys, values, nullptr);
  return json;
}

void read_json(Request& request) {
  std::string& body = request.message.body;
  RowKeys rows;
  if (!nlohmann::json::sax_parse(body, &rows)) reject_body("Empty or invalid json");
  if (!rows.has_only_objects && !rows.is_array) reject_body("The body must be an object or an array of objects");
  // Otherwise a write would set the columns that an object does not name to NULL.
  if (!rows.has_only_objects || (!rows.is_uniform && request.columns.empty()))
    reject_body("All object keys must match");
  if (request.action == Request::Action::kUpdate && rows.row_count > 1) reject_body("An update takes only one object");
  if (request.action == Request::Action::kCall && rows.row_count == 0 && !request.columns.empty())
    reject_body("The body has no arguments");
  if (request.columns.empty()) request.columns.assign(rows.first.begin(), rows.first.end());
  if (request.is_write() && !rows.is_array) body = "[" + body + "]";
  request.has_array_body = rows.is_array;
}

void read_content(Request& request) {
  const bool is_call = request.action == Request::Action::kCall;
  const std::string_view header = value_of(request.message.headers, "content-type");
  const std::string type = to_lower(trim(header.substr(0, header.find(';'))));
  std::string& body = request.message.body;
  if (type.empty() || type == "application/json") {
    request.has_json_body = true;
    if (is_call && body.empty()) body = "{}";
  } else if (type == "text/csv") {
    body = csv_to_json(body);
  } else if (type == "application/x-www-form-urlencoded") {
    Pairs fields = decode_parameters(body);
    if (is_call) {
      request.arguments = std::move(fields);
      return;
    }
    body = form_to_json(fields);
  } else if (is_call && (type == "text/plain" || type == "text/xml" || type == "application/octet-stream")) {
    request.raw_type = type == "text/plain" ? "text" : type == "text/xml" ? "xml" : "bytea";
    request.columns.clear();
    return;
  } else {
    reject_body("Content-Type not acceptable: " + type);
  }
  read_json(request);
}

}  // namespace

void read_body(Request& request) {
  const bool has_body = !request.is_get_or_head() && request.action != Request::Action::kDelete;
  // `columns` does not apply to PUT, which replaces the row with the whole object.
  if (!has_body || request.action == Request::Action::kPut) request.columns.clear();
  if (has_body) read_content(request);
  std::set<std::string> names(request.columns.begin(), request.columns.end());
  for (const auto& argument : request.arguments) names.insert(argument.first);
  request.columns.assign(names.begin(), names.end());
}

}  // namespace helium::postgrest
