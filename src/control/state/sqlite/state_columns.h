// Encodes tenants and timelines as the bodies of documents. Does no I/O.
//
// A body has one line "NAME VALUE" for each field that differs from its default. That is much faster to decode than
// JSON, which matters because every command reads all timelines. To store a new field, add it to visit_columns().
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "common/base/text/percent_encoding.h"
#include "control/state/config.h"

namespace helium::state {

// Escapes '%', line breaks and all bytes that are not printable ASCII.
inline std::string escape_value(std::string_view text) {
  return percent_encode(text, " !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~");
}

// Returns the label by which a timeline's document is found from the id of its branch.
inline std::string branch_label(std::string_view branch_id) { return "branch/" + percent_encode(branch_id); }

// The fields of ClusterConfig that are neither in config.json nor part of one tenant.
template <typename Visit>
void visit_columns(ClusterConfig& config, Visit&& column) {
  column("default_tenant", config.default_tenant);
  column("deletions", config.deletions);
}

template <typename Visit>
void visit_columns(TenantConfig& tenant, Visit&& column) {
  column("id", tenant.id);
  column("pageserver", tenant.pageserver);
  column("moving_to", tenant.moving_to);
  column("left_at", tenant.left_at);
  Project& project = tenant.project;
  column("name", project.name);
  column("created_at", project.created_at);
  column("updated_at", project.updated_at);
  column("deleted", project.deleted);
  column("is_purging", project.is_purging);
  column("default_branch", project.default_branch);
  column("stores_passwords", project.stores_passwords);
  column("settings", project.settings);
  column("assignment", tenant.assignment);
}

template <typename Visit>
void visit_columns(TimelineConfig& timeline, Visit&& column) {
  column("id", timeline.id);
  column("branch_name", timeline.branch_name);
  column("ancestor_id", timeline.ancestor_id);
  column("start_lsn", timeline.start_lsn);
  column("pg_version", timeline.pg_version);
  column("system_id", timeline.system_id);
  column("generation", timeline.generation);
  column("members", timeline.members);
  column("confirmed_by", timeline.confirmed_by);
  column("creation", timeline.creation);
  column("parent_name", timeline.parent_name);
  column("awaits_catalog", timeline.awaits_catalog);
  column("forked_at", timeline.forked_at);
  column("copy_root", timeline.copy_root);
  Branch& branch = timeline.branch;
  column("branch_id", branch.id);
  column("label", branch.label);
  column("created_at", branch.created_at);
  column("updated_at", branch.updated_at);
  column("reset_at", branch.reset_at);
  column("expires_at", branch.expires_at);
  column("deleted", branch.deleted);
  column("is_purging", branch.is_purging);
  column("is_protected", branch.is_protected);
  column("is_closed", branch.is_closed);
  column("annotation", branch.annotation);
  column("meant_to_replace", branch.source_branch_id);
}

// Encodes fields as text. The parts of a compound value are separated by spaces. An absent optional value is empty.
struct ColumnWriter {
  std::vector<std::pair<const char*, std::string>> values;

  void operator()(const char* name, const auto& value) { values.emplace_back(name, encode(value)); }

  static std::string encode(const std::string& value) { return escape_value(value); }
  static std::string encode(const auto& value) { return to_string(value); }
  static std::string encode(const std::integral auto& value) { return std::to_string(value); }
  static std::string encode(const TenantTimelineId& id) { return encode(id.tenant) + " " + encode(id.timeline); }
  static std::string encode(const Instant& value) {
    return value ? fmt::format("{} {}", value.at, value.uptime_ms) : "";
  }
  static std::string encode(const PendingCreation& value) {
    return fmt::format("{} {} {}", encode(value.ancestor_lsn), encode(value.exact), encode(value.data_checksums));
  }
  template <typename T>
  static std::string encode(const std::optional<T>& value) {
    return value ? encode(*value) : "";
  }
  static std::string encode(const std::ranges::range auto& list) {
    std::string text;
    for (const auto& each : list) text += (text.empty() ? "" : " ") + encode(each);
    return text;
  }
};

// Assigns the fields that a body has. It collects unknown names, which a later release may have added.
class ColumnReader {
 public:
  explicit ColumnReader(std::string_view body) {
    lines_.reserve(32);
    while (!body.empty()) {
      remaining_ = body.substr(0, body.find('\n'));
      body.remove_prefix(std::min(body.size(), remaining_.size() + 1));
      const std::string_view name = next_word();
      lines_.emplace_back(name, remaining_);
    }
  }

  void operator()(std::string_view name, auto& value) {
    bool is_assigned = false;
    for (auto& [line_name, text] : lines_) {
      if (line_name != name) continue;
      line_name = {};
      if (std::exchange(is_assigned, true)) continue;  // The first of several lines with this name counts.
      remaining_ = text;
      value = {};
      if (!parse(value) || !remaining_.empty()) bad_column = name;
    }
  }

  // Returns the lines that no call has asked for.
  std::string unknown_lines() const {
    std::string text;
    for (const auto& [name, value] : lines_) {
      if (!name.empty()) text += fmt::format("{} {}\n", name, value);
    }
    return text;
  }

  std::string bad_column;  // The name of a field that could not be parsed.

 private:
  std::string_view next_word() {
    const std::string_view first = remaining_.substr(0, remaining_.find(' '));
    remaining_.remove_prefix(std::min(remaining_.size(), first.size() + 1));
    return first;
  }
  template <typename T>
  static bool assign_if_ok(Result<T> parsed, T& value) {
    if (parsed) value = *parsed;
    return parsed.has_value();
  }
  bool parse(std::integral auto& value) {
    const std::string_view text = next_word();
    return !text.empty() && std::from_chars(text.begin(), text.end(), value).ptr == text.end();
  }
  bool parse(std::string& value) {
    const std::string_view text = std::exchange(remaining_, {});
    if (text.contains('%')) return assign_if_ok(percent_decode(text), value);
    value = text;
    return true;
  }
  bool parse(bool& value) { return assign_if_ok(Result<bool>(next_word() == "1"), value); }
  bool parse(Lsn& value) { return assign_if_ok(parse_lsn(next_word()), value); }
  bool parse(TenantId& value) { return assign_if_ok(parse_tenant_id(next_word()), value); }
  bool parse(TimelineId& value) { return assign_if_ok(parse_timeline_id(next_word()), value); }
  bool parse(TenantTimelineId& value) { return parse(value.tenant) && parse(value.timeline); }
  bool parse(Instant& value) { return remaining_.empty() || (parse(value.at) && parse(value.uptime_ms)); }
  bool parse(PendingCreation& value) {
    return parse(value.ancestor_lsn) && parse(value.exact) && parse(value.data_checksums);
  }
  template <typename T>
  bool parse(std::optional<T>& value) {
    return remaining_.empty() || parse(value.emplace());
  }
  template <std::ranges::range List>
  bool parse(List& list) {
    for (typename List::value_type each{}; !remaining_.empty(); list.insert(list.end(), each)) {
      if (!parse(each)) return false;
    }
    return true;
  }

  std::vector<std::pair<std::string_view, std::string_view>> lines_;
  std::string_view remaining_;
};

// Returns the body of the document for a TenantConfig (without its timelines), TimelineConfig or ClusterConfig. It is
// empty if all fields have their defaults.
template <typename T>
std::string encode_columns(const T& object) {
  static const ColumnWriter defaults = [] {
    ColumnWriter writer;
    T initial{};
    visit_columns(initial, writer);
    return writer;
  }();
  ColumnWriter writer;
  visit_columns(const_cast<T&>(object), writer);
  std::string body;
  for (size_t i = 0; i < writer.values.size(); ++i) {
    const auto& [name, value] = writer.values[i];
    // The defaults of these two may change in a later release, so they are always written.
    const bool is_required = name == std::string_view("pg_version") || name == std::string_view("pageserver");
    if (is_required || value != defaults.values[i].second) body += fmt::format("{} {}\n", name, value);
  }
  if constexpr (requires { object.unknown_columns; }) body += object.unknown_columns;
  return body;
}

// Returns kCorrupt if a value cannot be parsed.
template <typename T>
Result<T> decode_columns(std::string_view body) {
  T object{};
  ColumnReader reader(body);
  visit_columns(object, reader);
  if constexpr (requires { object.unknown_columns; }) object.unknown_columns = reader.unknown_lines();
  if (reader.bad_column.empty()) return object;
  return fail(ErrorCode::kCorrupt, fmt::format("control.db has an invalid value in field '{}'", reader.bad_column));
}

}  // namespace helium::state
