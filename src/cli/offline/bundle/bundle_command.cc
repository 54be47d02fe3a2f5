// Implements `helium admin bundle`. It reads this machine's files directly, so it needs no daemon. It copies only the
// files and the kinds of documents that it lists, so that a new kind of secret is left out by default.
#include <fcntl.h>
#include <sys/utsname.h>
#include <unistd.h>
#include <sstream>
#include "cli/offline/commands/commands.h"
#include "cli/offline/bundle/redaction.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/base/text/json.h"
#include "common/base/text/percent_encoding.h"
#include "common/io/durable_file.h"
#include "common/io/untrusted_file.h"
#include "common/process/process.h"
#include "common/state/json_documents.h"
#include "control/store/record_store.h"
#include "node/daemons/daemon_metrics.h"
#include "node/daemons/front.h"

namespace helium::cli {
namespace {

namespace fs = std::filesystem;

struct BundleOptions {
  std::string output, log_size = "1MB";
  size_t endpoints = 20;
};

constexpr const char* kBundledKinds[] = {"cluster",        "tenant",         "timeline",       "endpoint",
                                         "assignment",     "operation",      "open_operation", "placement",
                                         "placement_move", "former_members", "secondary",      "platform"};
constexpr int64_t kBundledDocumentsMax = 10'000;  // For each kind.

// Returns the password of cloud_admin and the S3 keys, as far as this process can find them.
std::vector<std::string> find_chosen_secrets(const state::ClusterDir& cluster) {
  std::vector<std::string> secrets;
  for (const char* name :
       {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "HELIUM_ADMIN_PASSWORD"}) {
    if (const char* value = std::getenv(name)) secrets.emplace_back(value);
  }
  for (const fs::path& file : {state::keys_dir(cluster) / "keyring", fs::path(cluster.config.s3.keys_file)}) {
    std::istringstream lines(read_text_file(file).value_or(""));
    for (std::string line; std::getline(lines, line);) {
      if (line.starts_with("password ") || line.starts_with("signer ") || line.starts_with("AWS_"))
        secrets.push_back(line.substr(line.find_first_of(" =") + 1));
    }
  }
  return secrets;
}

std::vector<fs::path> directory_entries(const fs::path& dir) {
  std::vector<fs::path> entries;
  std::error_code error;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error))
    entries.push_back(it->path());
  return entries;
}

// Returns the last lines of a log, with those of the previous file if the log has just been rotated.
Result<std::string> read_log_end(const fs::path& path, size_t bytes_max) {
  HELIUM_ASSIGN(const Fd file, open_untrusted_file(path, O_RDONLY));
  std::string text = read_file_tail(file, bytes_max);
  const Result<Fd> rotated = open_untrusted_file(path.string() + ".1", O_RDONLY);
  if (rotated) text.insert(0, read_file_tail(*rotated, bytes_max - text.size()));
  // The rest of a line cannot be redacted without its beginning.
  if (rotated || text.size() == bytes_max) text.erase(0, text.find('\n'));
  return text;
}

// Converts the body of a document to JSON. It is either JSON, or lines of the form "NAME VALUE".
nlohmann::json document_body_json(const state::Document& document) {
  if (nlohmann::json body = try_parse_json(document.body); body.is_structured() || body.is_number() || body.is_string())
    return body;
  if (document.body.starts_with('{')) return "the document is damaged";
  nlohmann::json fields = nlohmann::json::object();
  std::istringstream lines(document.body);
  for (std::string line; std::getline(lines, line);) {
    const std::string value = percent_decode(line.substr(line.find(' ') + 1)).value_or("");
    const nlohmann::json nested = try_parse_json(value);
    fields[line.substr(0, line.find(' '))] = nested.is_object() ? nested : nlohmann::json(value);
  }
  return fields;
}

// Writes the files of a bundle to a directory. The functions fail only if they cannot write there. What they cannot
// read is listed in missing.txt.
class BundleWriter {
 public:
  BundleWriter(const state::ClusterDir& cluster, fs::path dir)
      : cluster_(cluster), dir_(std::move(dir)), redactor_(find_chosen_secrets(cluster)) {}

  Status add_machine() {
    utsname system{};
    ::uname(&system);
    std::error_code ignored;
    const fs::space_info disk = fs::space(cluster_.dir(), ignored);
    std::string text = fmt::format("helium {}\ntime {}\nkernel {} {}\ncores {}\ndisk {} of {} bytes free\n",
                                   HELIUM_VERSION, state::rfc3339(state::unix_millis()), +system.release,
                                   +system.machine, ::sysconf(_SC_NPROCESSORS_ONLN), disk.available, disk.capacity);
    for (const char* file : {"/etc/os-release", "/proc/loadavg", "/proc/pressure/io", "/proc/meminfo"})
      text += fmt::format("\n{}:\n{}", file, read_text_file(file).value_or(""));
    return add("machine.txt", text);
  }

  // The command gets a process of its own, because it may hang in a cluster that has a problem.
  Status add_command_output(const std::string& command) {
    HELIUM_ASSIGN(const fs::path program, state::sibling_program("helium"));
    const Result<process::ProgramResult> ran = process::run_program(
        {"/usr/bin/env", "timeout", "--signal=KILL", "60", program, "--context", "local", command, "--json"}, "");
    if (!ran) return add(command + ".json", fail(ran.error()));
    if (ran->output.empty())
      return add(command + ".json", fail(ErrorCode::kIo, fmt::format("exit status {}: {}", ran->status, ran->error)));
    return add(command + ".json", redact_json_text(ran->output));
  }

  Status add_state() {
    for (const char* name : {"config.json", state::kNodeConfigFile})
      HELIUM_TRY(add(name, redact_json_text(read_text_file(cluster_.dir() / name))));
    state::RecordStore store;
    if (const Status opened = store.open(cluster_.dir() / "control.db", /*may_create=*/false); !opened)
      return add("state", fail(opened.error()));
    for (const char* kind : kBundledKinds)
      HELIUM_TRY(add(fmt::format("state/{}.jsonl", kind), read_documents(store, kind)));
    return {};
  }

  // Metrics need no redaction, because their labels have only ids and fixed words.
  Status add_metrics() {
    if (cluster_.config.cluster_id.empty())
      return add("metrics", fail(ErrorCode::kCorrupt, "the configuration is unreadable"));
    for (const node::Daemon& daemon : node::all_daemons(cluster_))
      HELIUM_TRY(add("metrics/" + daemon.id + ".txt", node::fetch_daemon_metrics(cluster_, daemon.id)));
    return {};
  }

  Status add_logs(size_t bytes_max, size_t endpoints_max) {
    std::vector<fs::path> logs;
    for (const fs::path& each : directory_entries(cluster_.dir())) {
      if (each.extension() == ".log") logs.push_back(each);
      if (each.filename().string().starts_with("pageserver_")) logs.push_back(each / "pageserver.log");
      if (each == state::etcd::member_dir(cluster_.dir())) logs.push_back(each / "etcd.log");
    }
    for (const fs::path& each : directory_entries(cluster_.dir() / "safekeepers"))
      logs.push_back(each / "safekeeper.log");
    std::multimap<fs::file_time_type, fs::path, std::greater<>> newest_first;
    for (const fs::path& each : directory_entries(cluster_.endpoints_dir())) {
      std::error_code ignored;
      newest_first.emplace(std::max(fs::last_write_time(each / "compute.log", ignored),
                                    fs::last_write_time(each / "postgres.log", ignored)),
                           each);
    }
    if (newest_first.size() > endpoints_max)
      missing_ += fmt::format("the logs of {} endpoints: see --endpoints\n", newest_first.size() - endpoints_max);
    for (auto it = newest_first.begin(); it != newest_first.end() && endpoints_max-- > 0; ++it)
      logs.insert(logs.end(), {it->second / "compute.log", it->second / "postgres.log"});

    for (const fs::path& log : logs) {
      Result<std::string> text = read_log_end(log, bytes_max);
      if (text) text = log.filename() == "postgres.log" ? redactor_.postgres_log(*text) : redactor_.daemon_log(*text);
      HELIUM_TRY(add("logs/" + log.lexically_relative(cluster_.dir()).string(), text));
    }
    return {};
  }

  Status finish() { return add("missing.txt", missing_); }

 private:
  Status add(const std::string& name, const Result<std::string>& content) {
    if (!content) {
      missing_ += redactor_.daemon_log(name + ": " + content.error().message);
      return {};
    }
    HELIUM_TRY(make_dirs((dir_ / name).parent_path()));
    HELIUM_ASSIGN(const Fd file, open_file(dir_ / name, O_WRONLY | O_CREAT, 0600));
    return pwrite_all(file, as_bytes(*content), 0);
  }

  Result<std::string> redact_json_text(const Result<std::string>& text) const {
    if (!text) return text;
    const nlohmann::json value = try_parse_json(*text);
    if (!value.is_structured())
      return fail(ErrorCode::kCorrupt, "it is not valid JSON, so its secrets cannot be found");
    return redactor_.document(value).dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
  }

  Result<std::string> read_documents(state::RecordStore& store, const char* kind) const {
    HELIUM_ASSIGN(const std::vector<state::Document> documents,
                  store.select({.kind = kind, .limit = kBundledDocumentsMax}));
    std::string lines;
    for (const state::Document& each : documents)
      lines += json_text({{"id", each.id}, {"body", redactor_.document(document_body_json(each))}}) + "\n";
    return lines;
  }

  const state::ClusterDir& cluster_;
  const fs::path dir_;
  const Redactor redactor_;
  std::string missing_;
};

// Collects the files in `work_dir`, and returns the path of their archive there.
Result<fs::path> build_bundle(const state::ClusterDir& cluster, const BundleOptions& options, const fs::path& work_dir,
                              const std::string& name) {
  HELIUM_ASSIGN(const uint64_t log_bytes, parse_size(options.log_size));
  BundleWriter writer(cluster, work_dir / name);
  print_progress("Collecting the logs and the state.");
  HELIUM_TRY(writer.add_machine());
  HELIUM_TRY(writer.add_logs(log_bytes, options.endpoints));
  HELIUM_TRY(writer.add_state());
  print_progress("Collecting the metrics.");
  HELIUM_TRY(writer.add_metrics());
  for (const char* command : {"status", "doctor"}) {
    print_progress("Running 'helium {}'.", command);
    HELIUM_TRY(writer.add_command_output(command));
  }
  HELIUM_TRY(writer.finish());
  const fs::path archive = work_dir / "archive";
  HELIUM_ASSIGN(const process::ProgramResult tar,
                process::run_program({"/usr/bin/env", "tar", "-czf", archive, "-C", work_dir, name}, ""));
  if (tar.status == 0) return archive;
  return fail(ErrorCode::kIo, "could not write the archive: " + tar.error,
              "Check that tar and gzip are installed, and that the disk has space.");
}

Status write_bundle(const BundleOptions& options) {
  HELIUM_ASSIGN(const state::Cluster located, state::Cluster::locate());
  if (!located.exists()) HELIUM_TRY(state::Cluster::open());  // This returns the error for a missing cluster.
  const state::ClusterDir cluster = state::ClusterDir::open().value_or(located);

  std::string name =
      fmt::format("helium-bundle-{}-{}", cluster.config.own_node, state::rfc3339(state::unix_millis()).substr(0, 19));
  std::erase(name, ':');
  const std::string output = options.output.empty() ? name + ".tar.gz" : options.output;
  std::error_code error;
  if (fs::exists(output, error))
    return fail(ErrorCode::kExists, fmt::format("'{}' already exists", output), "Choose another file with --output.");
  std::string work_dir = fs::absolute(output).string() + ".XXXXXX";
  if (::mkdtemp(work_dir.data()) == nullptr) return fail_errno(fmt::format("create '{}'", output), errno);
  Result<fs::path> archive = build_bundle(cluster, options, work_dir, name);
  if (archive && std::rename(archive->c_str(), output.c_str()) != 0)
    archive = fail_errno(fmt::format("create '{}'", output), errno);
  fs::remove_all(work_dir, error);
  if (!archive) return fail(archive.error());
  print_line("Wrote {}. It contains names and addresses, so read it before you share it.", output);
  if (cluster.config.nodes.size() > 1)
    print_line("It has only the logs of this node. Run the command on each node that is involved.");
  return {};
}

}  // namespace

void add_bundle_command(CommandLine& line) {
  static BundleOptions options;
  add_command(line["admin"], "bundle", "Collect this machine's logs and state for a bug report, without secrets.",
              [] { return write_bundle(options); })
      .option("-o,--output", options.output, "File to create. Default: helium-bundle-NODE-TIME.tar.gz.")
      .option("--log-size", options.log_size, "How much of the end of each log to include.", kShowsDefault)
      .option("--endpoints", options.endpoints,
              "Number of endpoints whose logs are included, the most recently written first.", kShowsDefault);
}

}  // namespace helium::cli
