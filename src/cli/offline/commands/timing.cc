// Implements `helium endpoint start --timing`, which prints the lines that the agent and PostgreSQL logged during the
// start, sorted by time.

#include "cli/offline/commands/commands.h"
#include "cli/offline/log_reader.h"
#include "cli/remote/admin_command.h"
#include "common/base/output.h"
#include "common/base/timestamp.h"
#include "control/store/endpoint_records.h"

namespace helium::cli {

Status start_endpoint_with_timing(const std::string& name, bool take_over, control::CacheStartOptions cache_options) {
  using namespace std::chrono;
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(control::load_endpoint(cluster, name));
  const auto files = cluster.endpoint_files(name);
  std::array<std::pair<const char*, LogReader>, 2> logs{
      {{"agent", LogReader(files.log_file)}, {"postgres", LogReader(files.dir / "postgres.log")}}};
  for (auto& [source, log] : logs) log.read();

  const auto start_time = floor<milliseconds>(system_clock::now());
  const Status started = HELIUM_CALL(ApiClient(), start_endpoint, name, take_over, cache_options);
  const Timestamp end_time = floor<microseconds>(system_clock::now());
  std::multimap<Timestamp, std::string> steps{{end_time, "helium    received the response"}};
  for (auto& [source, log] : logs) {
    for (const std::string& each : log.read()) {
      const LogLine line = parse_log_line(each);
      const Result<Timestamp> time = parse_timestamp(line.time + "Z");
      // Skip a log line whose timestamp cannot be parsed or lies outside the period in which the endpoint was starting.
      // A custom log_line_prefix or log_timezone can cause either.
      if (!time || *time < start_time || *time > end_time) continue;
      steps.emplace(*time, fmt::format("{:9}{}", source, line.text.substr(line.time.size())));
    }
  }
  for (const auto& [time, step] : steps)
    print_line("{:5} ms  {}", floor<milliseconds>(time - start_time).count(), step);
  return started;
}

}  // namespace helium::cli
