// Implements the commands `safekeeper dump` and `safekeeper verify` on top of inspect.h.

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <cstring>

#include "safekeeper/inspect/inspect.h"
#include "common/base/text/program_options.h"
#include "common/base/output.h"

namespace helium::safekeeper {
namespace {

constexpr auto kProgressInterval = std::chrono::seconds(1);

struct Arguments {
  bool is_dump = false;
  std::string datadir;
  std::optional<TenantId> tenant;
  std::optional<TimelineId> timeline;
  bool as_json = false;
};

// Returns the timelines that the arguments select, or all timelines if they select none.
Result<std::vector<TenantTimelineId>> select_timelines(const Arguments& arguments) {
  HELIUM_ASSIGN(std::vector<TenantTimelineId> all, list_timelines(arguments.datadir));
  std::erase_if(all, [&](const TenantTimelineId& id) {
    return (arguments.tenant && id.tenant != *arguments.tenant) ||
           (arguments.timeline && id.timeline != *arguments.timeline);
  });
  if (all.empty() && (arguments.tenant || arguments.timeline)) {
    return fail(ErrorCode::kNotFound, fmt::format("no such timeline in '{}'", arguments.datadir));
  }
  return all;
}

// Prints a progress line to stderr once per second.
class ProgressPrinter {
 public:
  explicit ProgressPrinter(const TenantTimelineId& id) : id_(id) {}
  void operator()(size_t done, size_t all) {
    const auto now = std::chrono::steady_clock::now();
    if (now < last_printed_ + kProgressInterval) return;
    last_printed_ = now;
    print_to(stderr, "{}: {} of {} segments read\n", to_string(id_), done, all);
  }

 private:
  const TenantTimelineId id_;
  std::chrono::steady_clock::time_point last_printed_ = std::chrono::steady_clock::now();
};

Result<bool> inspect(const Arguments& arguments) {
  HELIUM_ASSIGN(const auto ids, select_timelines(arguments));
  bool all_good = true;
  std::vector<TimelineReport> reports;
  for (const TenantTimelineId& id : ids) {
    TimelineReport report =
        inspect_timeline(arguments.datadir, id, {.with_checksums = arguments.is_dump, .progress = ProgressPrinter(id)});
    all_good = all_good && report.is_valid();
    if (arguments.is_dump) {
      print_to(stdout, "{}", arguments.as_json ? to_json(report) : to_text(report));
    } else if (!arguments.as_json) {
      print_to(stdout, "{}", to_verdict(report));
      std::fflush(stdout);
    }
    report.segments.shrink_to_fit();
    reports.push_back(std::move(report));
  }
  if (!arguments.is_dump && arguments.as_json) print_to(stdout, "{}", verdicts_json(reports));
  if (ids.empty() && !arguments.as_json) print_to(stdout, "no timelines in '{}'\n", arguments.datadir);
  return all_good;
}

int run(const Arguments& arguments) {
  const Result<bool> good = inspect(arguments);
  std::fflush(stdout);
  if (!good) {
    print_to(stderr, "error: {}\n", good.error().full_text());
    return 1;
  }
  return *good ? 0 : 1;
}

}  // namespace

std::optional<int> run_inspection(int argc, char** argv) {
  if (argc < 2 || (std::strcmp(argv[1], "dump") != 0 && std::strcmp(argv[1], "verify") != 0)) return std::nullopt;
  Arguments arguments{.is_dump = std::strcmp(argv[1], "dump") == 0};
  ProgramOptions app{
      arguments.is_dump
          ? "Show the control file and the WAL segments of one timeline"
          : "Read all WAL and report the first invalid record of each timeline. The exit status is 1 if there is one",
      fmt::format("safekeeper {}", argv[1])};
  std::string tenant, timeline;
  app.add_option("--datadir", arguments.datadir, "Data directory of the safekeeper, which may be running").required();
  app.add_option("--tenant", tenant, "Tenant id (32 hex digits), optional");
  const ProgramOption timeline_option = app.add_option("--timeline", timeline, "Timeline id (32 hex digits)");
  if (arguments.is_dump) timeline_option.required();
  app.add_flag("--json", arguments.as_json, "Print JSON");
  app.parse_or_exit(argc - 1, argv + 1);
  Status parsed;
  const auto parse_option = [&](const std::string& text, auto& to, auto parse) {
    if (text.empty()) return;
    if (const auto id = parse(text))
      to = *id;
    else
      parsed = fail(id.error());
  };
  parse_option(tenant, arguments.tenant, parse_tenant_id);
  parse_option(timeline, arguments.timeline, parse_timeline_id);
  if (!parsed) {
    print_to(stderr, "error: {}\n", parsed.error().full_text());
    return 2;
  }
  return run(arguments);
}

}  // namespace helium::safekeeper
