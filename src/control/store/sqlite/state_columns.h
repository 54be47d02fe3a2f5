// Encodes tenants and timelines as the bodies of documents. Does no I/O.
//
// A body has one line "NAME VALUE" for each field that differs from its default. That is much faster to decode than
// JSON, which matters because every command reads all timelines. To store a new field, add it to its list below.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "common/base/text/percent_encoding.h"
#include "common/state/config.h"

namespace helium::state {

// Escapes '%', line breaks and all bytes that are not printable ASCII.
inline std::string escape_value(std::string_view text) {
  return percent_encode(text, " !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~");
}

// Returns the label by which a timeline's document is found from the id of its branch.
inline std::string branch_label(std::string_view branch_id) { return "branch/" + percent_encode(branch_id); }

// The fields of ClusterConfig that are neither in config.json nor part of one tenant.
struct ClusterRecord {
  std::optional<TenantId> default_tenant;
  std::vector<TenantTimelineId> deletions;
};
HELIUM_FIELD_LIST(ClusterRecord, default_tenant, deletions)

HELIUM_FIELD_LIST(ShardConfig, pageserver, moving_to, left_at, assignment)
HELIUM_FIELD_LIST(Project, name, created_at, updated_at, deleted, is_purging, default_branch, stores_passwords,
                  settings)

// The names of the fields of a shard other than 0 end in its number, as in "pageserver.3".
template <field_codec::Is<TenantConfig> Tenant>
void visit_fields(Tenant& tenant, auto&& visit) {
  visit("id", tenant.id);
  visit_fields(tenant.shards.at(0), visit);
  visit_fields(tenant.project, visit);
  visit("shard_map", tenant.shard_map);
  if constexpr (!std::is_const_v<Tenant>) tenant.shards.resize(tenant.shard_map.count());
  for (size_t number = 1; number < tenant.shards.size(); ++number) {
    visit_fields(tenant.shards[number],
                 [&](const char* name, auto& value) { visit(fmt::format("{}.{}", name, number), value); });
  }
}

HELIUM_FIELD_LIST(TimelineConfig, id, branch_name, ancestor_id, start_lsn, pg_version, system_id, generation, members,
                  confirmed_by, creation, parent_name, awaits_catalog, forked_at, copy_root, first_copy_lsn,
                  cutover_lsn, former_ancestors, (branch_id, branch.id), (label, branch.label),
                  (created_at, branch.created_at), (updated_at, branch.updated_at), (reset_at, branch.reset_at),
                  (expires_at, branch.expires_at), (deleted, branch.deleted), (is_purging, branch.is_purging),
                  (is_protected, branch.is_protected), (is_closed, branch.is_closed), (annotation, branch.annotation),
                  (meant_to_replace, branch.source_branch_id), (has_source, branch.has_source))

// Encodes fields as text. The parts of a compound value are separated by spaces. An absent optional value is empty.
struct ColumnWriter {
  std::vector<std::pair<std::string, std::string>> values;

  void operator()(std::string_view name, const auto& value) { values.emplace_back(name, encode(value)); }

  static std::string encode(const std::string& value) { return escape_value(value); }
  static std::string encode(const auto& value) { return to_string(value); }
  static std::string encode(const std::integral auto& value) { return std::to_string(value); }
  static std::string encode(const TenantTimelineId& id) { return encode(id.tenant) + " " + encode(id.timeline); }
  static std::string encode(const Ancestor& value) { return encode(value.id) + " " + encode(value.branch_lsn); }
  static std::string encode(const ProjectSettings& value) { return encode(encode_project_settings(value)); }
  static std::string encode(const Instant& value) {
    return value ? fmt::format("{} {}", value.at, value.uptime_ms) : "";
  }
  static std::string encode(const ShardMap& map) {
    return fmt::format("{} {} {} {}", map.epoch, map.stripe_blocks, enum_name(map.phase), encode(map.splits));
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
  bool parse(ProjectSettings& value) {
    std::string text;
    return parse(text) && assign_if_ok(decode_project_settings(text), value);
  }
  bool parse(bool& value) { return assign_if_ok(Result<bool>(next_word() == "1"), value); }
  bool parse(Lsn& value) { return assign_if_ok(parse_lsn(next_word()), value); }
  bool parse(TenantId& value) { return assign_if_ok(parse_tenant_id(next_word()), value); }
  bool parse(TimelineId& value) { return assign_if_ok(parse_timeline_id(next_word()), value); }
  bool parse(TenantTimelineId& value) { return parse(value.tenant) && parse(value.timeline); }
  bool parse(Ancestor& value) { return parse(value.id) && parse(value.branch_lsn); }
  bool parse(Instant& value) { return remaining_.empty() || (parse(value.at) && parse(value.uptime_ms)); }
  bool parse(SplitPhase& value) {
    const std::string_view name = next_word();
    for (const SplitPhase each : {SplitPhase::kNone, SplitPhase::kCopying, SplitPhase::kSwitching}) {
      if (enum_name(value = each) == name) return true;
    }
    return false;
  }
  bool parse(ShardMap& map) {
    map.splits.clear();
    return parse(map.epoch) && parse(map.stripe_blocks) && parse(map.phase) && parse(map.splits) && map.check();
  }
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

// Returns the body of the document for a TenantConfig (without its timelines), TimelineConfig or ClusterRecord. It is
// empty if all fields have their defaults.
template <typename T>
std::string encode_columns(const T& object) {
  static const ColumnWriter defaults = [] {
    ColumnWriter writer;
    T initial{};
    visit_fields(initial, writer);
    return writer;
  }();
  ColumnWriter writer;
  visit_fields(object, writer);
  std::string body;
  for (size_t i = 0; i < writer.values.size(); ++i) {
    const auto& [name, value] = writer.values[i];
    // The defaults of these two may change in a later release, so they are always written.
    const bool is_required = name == std::string_view("pg_version") || name == std::string_view("pageserver");
    const bool is_default = i < defaults.values.size() ? value == defaults.values[i].second : value.empty();
    if (is_required || !is_default) body += fmt::format("{} {}\n", name, value);
  }
  if constexpr (requires { object.unknown_columns; }) body += object.unknown_columns;
  return body;
}

// Returns kCorrupt if a value cannot be parsed.
template <typename T>
Result<T> decode_columns(std::string_view body) {
  T object{};
  ColumnReader reader(body);
  visit_fields(object, reader);
  if constexpr (requires { object.unknown_columns; }) object.unknown_columns = reader.unknown_lines();
  if (reader.bad_column.empty()) return object;
  return fail(ErrorCode::kCorrupt, fmt::format("control.db has an invalid value in field '{}'", reader.bad_column));
}

}  // namespace helium::state
