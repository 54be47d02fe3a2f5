// Sandbox runs one program under bubblewrap: as another user without capabilities, in namespaces of its own, with the
// filter of system_calls.h, and without a network. The program sees /usr, an empty /tmp, and what the caller adds.
//
// The caller must be root. An object is for one thread and one program. Errors are kIo, or kInvalid if a tool is not
// installed. Source: bwrap(1) of bubblewrap 0.8.

#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "common/io/fd.h"
#include "common/process/spawn.h"

namespace helium::sandbox {

// Jobs run with this user and group id. An endpoint adds the pid of its supervisor, so no two running ones share an id.
inline constexpr uid_t kFirstUid = 2'000'000'000;

// Returns the path of a program in the system's directories. The error names the Debian package that has it.
Result<std::string> find_tool(const std::string& name, std::string_view package);
// Runs a tool outside any sandbox, and fails with its message unless it succeeds. arguments[0] is the tool's name.
Status run_tool(std::string_view package, std::vector<std::string> arguments, std::string_view input = "");

class Sandbox {
 public:
  explicit Sandbox(uid_t uid = kFirstUid);

  // These functions make a path of the machine visible at the path `inside`.
  void add_read_only(const std::filesystem::path& outside, const std::string& inside);
  void add_writable(const std::filesystem::path& outside, const std::string& inside);
  // Makes an open directory with Unix sockets visible at socket_dir_path(). `dir` must stay open until the start.
  void add_socket_dir(const Fd& dir);
  static std::string socket_dir_path(const Fd& dir);
  // Makes a PostgreSQL installation visible at its own path.
  void add_postgres(const std::filesystem::path& bin_dir);
  // Makes the directory of one of Helium's programs visible, and returns the program's path inside.
  std::string add_own_program(const std::filesystem::path& program);
  void add_file(const std::string& inside, std::string content);
  // Appends other options of bubblewrap.
  void add_options(std::initializer_list<std::string> options);

  // Changes `options` so that they start the program in the root directory of the sandbox. argv[0] must be a path
  // inside, and no inherited descriptor may be a directory. This object must exist until process::spawn() returns.
  //
  // The new process exits with the program's status. All processes of the sandbox are killed when the program, that
  // process or the calling thread ends.
  Status wrap(process::SpawnOptions& options);

 private:
  uid_t uid_;
  std::vector<std::string> options_;
  std::vector<std::pair<std::string, std::string>> files_;
  std::vector<Fd> inputs_;
};

// Takes the pid that process::spawn() has returned, and sends a signal to the program inside. Returns false if the
// program does not exist yet, or no longer.
bool signal_program(pid_t sandbox, int signal);

}  // namespace helium::sandbox
