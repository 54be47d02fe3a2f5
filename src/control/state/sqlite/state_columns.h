// Maps the fields of tenants and timelines to columns of control.db, and encodes their values. Does no I/O.
//
// They are stored in columns instead of JSON for speed, because every command reads all timelines.
#pragma once

#include <fmt/format.h>

#include <charconv>

#include "control/state/config.h"
#include "control/state/sqlite/sqlite.h"

namespace helium::cluster {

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
  column("meant_to_replace", branch.meant_to_replace);
}

// Encodes fields as column values. A compound value becomes space-separated words, and an absent value becomes no word.
struct ColumnWriter {
  std::vector<SqlValue> values;

  void operator()(const char*, const std::integral auto& value) { values.emplace_back(static_cast<int64_t>(value)); }
  void operator()(const char*, const std::string& value) { values.emplace_back(value); }
  void operator()(const char*, const auto& value) { values.emplace_back(words(value)); }

  static std::string words(const auto& value) { return to_string(value); }
  static std::string words(const std::integral auto& value) { return std::to_string(value); }
  static std::string words(const TenantTimelineId& id) { return words(id.tenant) + " " + words(id.timeline); }
  static std::string words(const Instant& value) { return value ? fmt::format("{} {}", value.at, value.ran_ms) : ""; }
  static std::string words(const Creation& value) {
    return fmt::format("{} {} {}", words(value.ancestor_lsn), words(value.exact), words(value.data_checksums));
  }
  template <typename T>
  static std::string words(const std::optional<T>& value) {
    return value ? words(*value) : "";
  }
  static std::string words(const std::ranges::range auto& list) {
    std::string text;
    for (const auto& each : list) text += (text.empty() ? "" : " ") + words(each);
    return text;
  }
};

class ColumnReader {
 public:
  // `damage` receives the name of a column that cannot be parsed.
  ColumnReader(SqlRow row, std::string& damage) : row_(row), damage_(damage) {}

  void operator()(const char*, std::integral auto& value) { value = row_.number(); }
  void operator()(const char*, std::string& value) { value = row_.text(); }
  void operator()(const char* name, auto& value) {
    rest_ = row_.text();
    value = {};
    if (!take(value) || !rest_.empty()) damage_ = name;
  }

 private:
  std::string_view word() {
    const std::string_view first = rest_.substr(0, rest_.find(' '));
    rest_.remove_prefix(std::min(rest_.size(), first.size() + 1));
    return first;
  }
  template <typename T>
  static bool keep(Result<T> parsed, T& value) {
    if (parsed) value = *parsed;
    return parsed.has_value();
  }
  bool take(std::integral auto& value) {
    const std::string_view text = word();
    return !text.empty() && std::from_chars(text.begin(), text.end(), value).ptr == text.end();
  }
  bool take(bool& value) { return keep(Result<bool>(word() == "1"), value); }
  bool take(Lsn& value) { return keep(parse_lsn(word()), value); }
  bool take(TenantId& value) { return keep(parse_tenant_id(word()), value); }
  bool take(TimelineId& value) { return keep(parse_timeline_id(word()), value); }
  bool take(TenantTimelineId& value) { return take(value.tenant) && take(value.timeline); }
  bool take(Instant& value) { return rest_.empty() || (take(value.at) && take(value.ran_ms)); }
  bool take(Creation& value) { return take(value.ancestor_lsn) && take(value.exact) && take(value.data_checksums); }
  template <typename T>
  bool take(std::optional<T>& value) {
    return rest_.empty() || take(value.emplace());
  }
  template <std::ranges::range List>
  bool take(List& list) {
    for (typename List::value_type each{}; !rest_.empty(); list.insert(list.end(), each)) {
      if (!take(each)) return false;
    }
    return true;
  }

  SqlRow row_;
  std::string& damage_;
  std::string_view rest_;
};

}  // namespace helium::cluster
