// Implements `helium logs`, and `helium endpoint start --timing`, which prints the lines that the agent and PostgreSQL
// logged during the start, sorted by time.

#include <poll.h>

#include <ranges>

#include "cli/colour.h"
#include "cli/offline/commands/commands.h"
#include "cli/offline/log_reader.h"
#include "cli/remote/admin_command.h"
#include "common/base/daemon.h"
#include "common/base/output.h"
#include "common/base/timestamp.h"
#include "common/state/endpoint.h"
#include "common/state/names.h"
#include "control/core/computes/assignments.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"

namespace helium::cli {
namespace {

struct LogsOptions {
  std::vector<std::string> names;
  size_t lines = 50;
  bool follow = false;
};

// Returns the log files by name, such as "safekeeper/1" or "main/postgres".
std::map<std::string, std::filesystem::path> logs_of(const state::Cluster& cluster,
                                                     const std::vector<state::Endpoint>& endpoints) {
  std::map<std::string, std::filesystem::path> logs;
  for (node::Daemon& daemon : node::all_daemons(cluster)) {
    std::ranges::replace(daemon.name, ' ', '/');
    logs[daemon.name] = daemon.files.log_file;
  }
  for (const state::Endpoint& endpoint : endpoints) {
    const process::DaemonFiles files = cluster.endpoint_files(endpoint.name);
    logs[endpoint.name + "/agent"] = files.log_file;
    logs[endpoint.name + "/postgres"] = files.dir / "postgres.log";
  }
  return logs;
}

Result<std::map<std::string, LogReader>> choose_logs(const state::Cluster& cluster,
                                                     const std::vector<std::string>& names) {
  const std::vector<state::Endpoint> endpoints = control::local_endpoints(cluster);
  const auto logs = logs_of(cluster, endpoints);
  std::map<std::string, LogReader> chosen;
  for (const std::string& requested : names.empty() ? std::vector<std::string>{""} : names) {
    const auto choose = [&](const std::string& owner) {
      bool has_match = false;
      for (const auto& [name, path] : logs) {
        if (!owner.empty() && name != owner && !name.starts_with(owner + "/")) continue;
        chosen.emplace(name, path);
        has_match = true;
      }
      return has_match;
    };
    if (choose(requested)) continue;
    bool is_known = false;
    for (const state::Endpoint& endpoint : endpoints)
      if (endpoint.branch_name == requested || endpoint.branch_id == requested) is_known |= choose(endpoint.name);
    if (is_known) continue;
    const Result<state::Endpoint> remote = control::find_endpoint(cluster, requested.substr(0, requested.find('/')));
    if (remote && !state::is_local(cluster.config, *remote))
      return fail(
          ErrorCode::kNotFound,
          fmt::format("endpoint '{}' is on node '{}'", remote->name, state::node_name_of(cluster.config, *remote)),
          "Run 'helium logs' there, or read its log in the console.");
    const auto known = std::views::keys(logs);
    return fail(ErrorCode::kNotFound,
                fmt::format("there is no log named '{}', and no endpoint on a branch of that name", requested),
                fmt::format("The available logs are {}.",
                            state::join_names(std::vector<std::string>(known.begin(), known.end()))));
  }
  return chosen;
}

// Prints the last `max_lines` new lines of the logs, merged by time.
void print_new_log_lines(std::map<std::string, LogReader>& logs, size_t max_lines) {
  size_t width = 0;
  for (const auto& [name, reader] : logs) width = std::max(width, name.size());
  std::multimap<std::string, std::string> by_time;
  for (auto& [name, reader] : logs) {
    const std::vector<std::string> lines = reader.read();
    std::string time;  // A line without a timestamp inherits that of the previous line.
    for (const std::string& raw : std::span(lines).last(std::min(max_lines, lines.size()))) {
      LogLine line = parse_log_line(raw);
      time = std::max(time, line.time);
      if (line.level == "WARN" || line.level == "ERROR")
        line.text = paint(line.level == "WARN" ? Colour::kYellow : Colour::kRed, line.text);
      by_time.emplace(time, paint(Colour::kFaint, fmt::format("{:{}} | ", name, width)) + line.text);
      if (by_time.size() > max_lines) by_time.erase(by_time.begin());
    }
  }
  for (const auto& [time, text] : by_time) std::puts(text.c_str());
  std::fflush(stdout);
}

Status show_logs(const LogsOptions& options) {
  constexpr int kPollIntervalMs = 200;
  raise_descriptor_limit();
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(auto logs, choose_logs(cluster, options.names));
  print_new_log_lines(logs, options.lines);
  for (pollfd stdout_poll{STDOUT_FILENO, 0, 0}; options.follow && ::poll(&stdout_poll, 1, kPollIntervalMs) <= 0;) {
    if (auto with_new_endpoints = choose_logs(cluster, options.names)) logs.merge(*with_new_endpoints);
    print_new_log_lines(logs, SIZE_MAX);
  }
  return {};
}

}  // namespace

void add_logs_command(CommandLine& line) {
  static LogsOptions options;
  add_command(line, "logs", "Print the logs of daemons and endpoints, merged in time order.",
              [] { return show_logs(options); })
      .option("name", options.names,
              "Logs to print: a daemon (pageserver, safekeeper, safekeeper/2), an endpoint (main, main/postgres) "
              "or a branch. Default: all logs.")
      .option("-n,--lines", options.lines, "Number of most recent lines to print.", kShowsDefault)
      .flag("-f,--follow", options.follow, "Keep printing new lines as they are logged.");
}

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
