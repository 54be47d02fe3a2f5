// Implements `helium endpoint start --timing`, which prints the lines that the agent and PostgreSQL logged during the
// start, sorted by time.

#include "common/base/timestamp.h"
#include "cli/commands/commands.h"
#include "cli/log_reader.h"
#include "common/base/output.h"

namespace helium::cli {

Status time_start(const std::string& name, bool take_over, StartWarmth warmth) {
  using namespace std::chrono;
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_TRY(load_endpoint(cluster, name));
  const auto files = cluster.endpoint_files(name);
  std::array<std::pair<const char*, LogReader>, 2> logs{
      {{"agent", LogReader(files.log_file)}, {"postgres", LogReader(files.folder / "postgres.log")}}};
  for (auto& [whose, log] : logs) log.read();

  const auto begun = floor<milliseconds>(system_clock::now());
  const Status started = start_endpoint(name, take_over, warmth);
  const Timestamp answered = floor<microseconds>(system_clock::now());
  std::multimap<Timestamp, std::string> steps{{answered, "helium    received the response"}};
  for (auto& [whose, log] : logs) {
    for (const std::string& each : log.read()) {
      const LogLine line = read_log_line(each);
      const Result<Timestamp> time = parse_timestamp(line.time + "Z");
      // This can happen with a custom log_line_prefix or log_timezone.
      if (!time || *time < begun || *time > answered) continue;
      steps.emplace(*time, fmt::format("{:9}{}", whose, line.text.substr(line.time.size())));
    }
  }
  for (const auto& [time, step] : steps) say("{:5} ms  {}", floor<milliseconds>(time - begun).count(), step);
  return started;
}

}  // namespace helium::cli
