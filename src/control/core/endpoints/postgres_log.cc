#include "control/core/endpoints/postgres_log.h"

#include <algorithm>
#include <optional>

#include "common/base/timestamp.h"

namespace helium::control {
namespace {

constexpr std::pair<std::string_view, int> kSeverities[] = {
    {"DEBUG", 5}, {"LOG", 9}, {"INFO", 9}, {"NOTICE", 9}, {"WARNING", 13}, {"ERROR", 17}, {"FATAL", 21}, {"PANIC", 21}};

// The parts of a line like "2026-12-26 01:48:36.423 UTC [6855] LOG:  words".
struct LogLine {
  std::string_view time, pid, label, text;
};

std::optional<LogLine> parse_log_line(std::string_view line) {
  constexpr size_t kTimeSize = 23, kPidOffset = kTimeSize + 6;
  if (line.size() < kPidOffset || line[0] == '\t') return std::nullopt;
  const std::string_view zone = line.substr(kTimeSize, 6);
  const size_t pid_end = line.find("] ", kPidOffset), label_end = line.find(":  ", pid_end);
  if ((zone != " UTC [" && zone != " GMT [") || label_end == std::string_view::npos) return std::nullopt;
  return LogLine{line.substr(0, kTimeSize), line.substr(kPidOffset, pid_end - kPidOffset),
                 line.substr(pid_end + 2, label_end - pid_end - 2), line.substr(label_end + 3)};
}

}  // namespace

void visit_postgres_log(std::string_view text, const std::function<void(const PostgresRecord&)>& visit) {
  std::optional<PostgresRecord> record;
  const auto append = [&](std::initializer_list<std::string_view> parts) {
    for (const std::string_view part : parts)
      record->message += part.substr(0, PostgresRecord::kMessageBytes - record->message.size());
  };
  for (size_t end; (end = text.find('\n')) != std::string_view::npos; text.remove_prefix(end + 1)) {
    const std::string_view line = text.substr(0, end);
    const std::optional<LogLine> parsed = parse_log_line(line);
    const auto* severity =
        std::ranges::find(kSeverities, parsed ? parsed->label : "", &std::pair<std::string_view, int>::first);
    if (record && line.starts_with('\t')) {
      append({"\n", line.substr(1)});
    } else if (record && parsed && severity == std::end(kSeverities) && parsed->pid == record->pid) {
      append({"\n", parsed->label, ":  ", parsed->text});
    } else {
      if (record) visit(*std::exchange(record, std::nullopt));
      if (severity == std::end(kSeverities)) continue;
      const Result<Timestamp> time = parse_timestamp(std::string(parsed->time) + "+00");
      if (!time) continue;
      record = {time->time_since_epoch().count() / 1000, std::string(parsed->pid), severity->first, severity->second};
      append({parsed->text});
    }
  }
  if (record) visit(*record);
}

}  // namespace helium::control
