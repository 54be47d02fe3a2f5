// Maps the fields of tenants and timelines to columns of control.db, and encodes their values. Does no I/O.
//
// They are stored in columns instead of JSON for speed, because every command reads all timelines.
#pragma once

#include <fmt/format.h>

#include <charconv>

#include "control/state/config.h"
#include "control/state/sqlite/sqlite.h"

namespace helium::state {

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

// Encodes fields as column values. A compound value is stored as text, with its parts separated by spaces. An absent
// optional value is encoded as an empty string.
struct ColumnWriter {
  std::vector<SqlValue> values;

  void operator()(const char*, const std::integral auto& value) { values.emplace_back(static_cast<int64_t>(value)); }
  void operator()(const char*, const std::string& value) { values.emplace_back(value); }
  void operator()(const char*, const auto& value) { values.emplace_back(encode(value)); }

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

class ColumnReader {
 public:
  // `bad_column` receives the name of a column that cannot be parsed.
  ColumnReader(SqlRow row, std::string& bad_column) : row_(row), bad_column_(bad_column) {}

  void operator()(const char*, std::integral auto& value) { value = row_.number(); }
  void operator()(const char*, std::string& value) { value = row_.text(); }
  void operator()(const char* name, auto& value) {
    remaining_ = row_.text();
    value = {};
    if (!parse(value) || !remaining_.empty()) bad_column_ = name;
  }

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

  SqlRow row_;
  std::string& bad_column_;
  std::string_view remaining_;
};

}  // namespace helium::state
