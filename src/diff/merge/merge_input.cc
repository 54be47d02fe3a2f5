#include "diff/merge/merge_input.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/failpoint.h"
#include "diff/merge/locks.h"

namespace helium::diff::merge {
namespace {

bool has_field(const nlohmann::json& object, const char* key) { return object.contains(key) && !object[key].is_null(); }

std::string optional_text(const nlohmann::json& object, const char* key) {
  return has_field(object, key) ? object[key].get<std::string>() : "";
}

Result<Choice> parse_choice(const std::string& text) {
  for (const Choice choice : {Choice::kSource, Choice::kTarget, Choice::kEdit}) {
    if (text == to_string(choice)) return choice;
  }
  return fail(ErrorCode::kInvalid, fmt::format("the choice \"{}\" is not source, target or edit", text));
}

Result<Resolution> parse_resolution(const nlohmann::json& entry) {
  Resolution resolution{.version = entry.at("version").get<std::string>()};
  HELIUM_ASSIGN(resolution.choice, parse_choice(entry.at("choice").get<std::string>()));
  if (resolution.choice != Choice::kEdit) return resolution;
  for (const auto& [name, value] : entry.at("values").items()) {
    resolution.values[name] = value.is_null() ? Value() : Value(value.get<std::string>());
  }
  return resolution;
}

Result<ColumnRule> parse_rule(const nlohmann::json& entry) {
  const std::map<std::string, Rule> rules = {{"once", Rule::kOnce},
                                             {"sum", Rule::kSum},
                                             {"greatest", Rule::kGreatest},
                                             {"source", Rule::kSource},
                                             {"target", Rule::kTarget}};
  const auto found = rules.find(entry.at("rule").get<std::string>());
  if (found == rules.end()) return fail(ErrorCode::kInvalid, "a column has an unknown rule");
  return ColumnRule{entry.at("table").get<std::string>(), entry.at("column").get<std::string>(), found->second};
}

}  // namespace

std::chrono::milliseconds parse_lock_timeout(const nlohmann::json& job) {
  return std::chrono::milliseconds(std::clamp<int64_t>(job.value("lock_timeout_ms", int64_t{30'000}), 1, 3'600'000));
}

NLOHMANN_JSON_SERIALIZE_ENUM(PartialEffect::Kind, {{PartialEffect::Kind::kMigratedRows, "migrated_rows"},
                                                   {PartialEffect::Kind::kTakenRows, "taken_rows"},
                                                   {PartialEffect::Kind::kRepeatedRows, "repeated_rows"},
                                                   {PartialEffect::Kind::kMove, "move"},
                                                   {PartialEffect::Kind::kNewColumn, "new_column"},
                                                   {PartialEffect::Kind::kDrop, "drop"},
                                                   {PartialEffect::Kind::kSharedChange, "shared_change"},
                                                   {PartialEffect::Kind::kRemovedChild, "removed_child"}})

void from_json(const nlohmann::json& json, PartialEffect& effect) {
  const auto count = [&](const char* name) { return json.value(name, int64_t{0}); };
  effect = {.kind = json.at("kind"),
            .is_of_target = json.value("of_target", false),
            .text = optional_text(json, "text"),
            .schema = optional_text(json, "schema"),
            .table = optional_text(json, "name"),
            .table_oid = json.value("oid", uint32_t{0}),
            .child_oid = json.value("child_oid", uint32_t{0}),
            .column_number = json.value("column_number", int32_t{0}),
            .writes = {count("inserted"), count("updated"), count("deleted")}};
}

void to_json(nlohmann::json& json, const PartialEffect& effect) {
  json = {{"kind", effect.kind}};
  if (effect.is_of_target) json["of_target"] = true;
  if (!effect.text.empty()) json["text"] = effect.text;
  if (!effect.table.empty()) json.update({{"schema", effect.schema}, {"name", effect.table}});
  if (effect.table_oid != 0) json["oid"] = effect.table_oid;
  if (effect.child_oid != 0) json["child_oid"] = effect.child_oid;
  if (effect.column_number != 0) json["column_number"] = effect.column_number;
  if (const WriteCounts& writes = effect.writes; writes != WriteCounts())
    json.update({{"inserted", writes.inserted}, {"updated", writes.updated}, {"deleted", writes.deleted}});
}

Result<MergeInput> parse_merge_input(const nlohmann::json& job) {
  MergeInput input;
  input.report_file = optional_text(job, "report_file");
  input.reviewed_report_file = optional_text(job, "reviewed_report_file");
  const std::string mode = job.at("mode").get<std::string>();
  if (mode != "rehearse" && mode != "commit") return fail(ErrorCode::kInvalid, "the mode must be rehearse or commit");
  input.is_rehearsal = mode == "rehearse";
  input.request_id = job.at("request_id").get<std::string>();
  if (input.request_id.empty()) return fail(ErrorCode::kInvalid, "the request id is empty");
  input.signing_key = optional_text(job, "signing_key");
  const nlohmann::json& source = job.at("source");
  input.source = {.branch_id = source.at("branch_id").get<std::string>(),
                  .timeline_id = source.at("timeline_id").get<std::string>(),
                  .lsn = source.at("lsn").get<std::string>()};
  input.is_undo = job.value("undo", false);
  input.base_lsn = job.value("base_lsn", input.base_lsn);
  input.reverted_xid = job.value("reverted_xid", uint64_t{0});
  if (job.contains("expected_previous")) input.expected_previous = optional_text(job, "expected_previous");
  if (job.contains("expected_diff_digest")) input.expected_diff_digest = optional_text(job, "expected_diff_digest");
  if (job.contains("expected_effects_digest"))
    input.expected_effects_digest = optional_text(job, "expected_effects_digest");
  for (const nlohmann::json& entry : job.value("locks", nlohmann::json::array())) {
    const auto* found = std::ranges::find(kLockModes, entry.at("mode").get<std::string>(), &LockMode::name);
    if (found == std::end(kLockModes)) return fail(ErrorCode::kInvalid, "a lock has an unknown mode");
    input.locks.push_back({.schema = entry.at("schema").get<std::string>(),
                           .name = entry.at("name").get<std::string>(),
                           .mode = static_cast<size_t>(found - kLockModes)});
  }
  if (has_field(job, "fork")) {
    input.fork = schema::Fork{.next_oid = job["fork"].at("next_oid").get<uint32_t>(),
                              .next_xid = job["fork"].at("next_xid").get<uint64_t>()};
  }
  if (job.value("base_is_ancestor", true)) (input.fork ? *input.fork : input.fork.emplace()).is_linear = true;
  if (has_field(job, "identities")) input.identities = job["identities"].get<Identities>();
  input.is_target_base = job.value("target_is_base", false);
  input.base_request_id = optional_text(job, "base_request_id");
  input.partial_effects = job.value("partial_effects", std::vector<PartialEffect>());
  input.migration = optional_text(job, "migration");
  input.migration_changes_schema = job.value("migration_changes_schema", false);
  input.merges_rows = job.value("rows", true);
  for (const nlohmann::json& entry : job.value("rules", nlohmann::json::array())) {
    HELIUM_ASSIGN(input.rules.emplace_back(), parse_rule(entry));
  }
  input.accepted = job.value("accept", std::set<std::string>());
  if (has_field(job, "scripts")) {
    input.scripts = {.before = optional_text(job["scripts"], "before"),
                     .after = optional_text(job["scripts"], "after")};
  }
  if (has_field(job, "resolutions")) {
    for (const nlohmann::json& entry : job["resolutions"]) {
      HELIUM_ASSIGN(input.resolutions[entry.at("id").get<std::string>()], parse_resolution(entry));
    }
  }
  if (has_field(job, "default_choice")) {
    HELIUM_ASSIGN(input.default_choice, parse_choice(job["default_choice"].get<std::string>()));
    if (input.default_choice == Choice::kEdit) return fail(ErrorCode::kInvalid, "the default choice cannot be edit");
  }
  input.lock_timeout = parse_lock_timeout(job);
  for (const auto& [name, bug] : kMergeBugs)
    if (failpoint_is_set(Failpoint::kPlantedBugs) && optional_text(job, "planted_bug") == name) input.bug = bug;
  return input;
}

}  // namespace helium::diff::merge
