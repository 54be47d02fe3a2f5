// Test support that runs tests/integration/s3_server.py as a child process, which exits together with the test process.

#pragma once

#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/check.h"
#include "common/base/ids.h"
#include "common/base/testing/source_dir.h"
#include "common/io/fd.h"
#include "common/object_store/s3/s3_store.h"

namespace helium {

std::string error_text(const auto& result) { return result ? "" : result.error().message; }
std::optional<ErrorCode> code_of(const auto& result) {
  return result ? std::nullopt : std::optional(result.error().code);
}

inline StoreLocation new_s3_location(const std::string& endpoint, const std::string& bucket) {
  return {"s3://" + bucket + "/test/" + hex(random_id_bytes()), {.endpoint = endpoint}};
}

class TestS3Server {
 public:
  static TestS3Server& shared() {
    static TestS3Server server;
    return server;
  }
  // Resets the server and returns the location of an empty store without injected faults. Also puts the server's keys
  // into the environment.
  StoreLocation fresh() {
    eval("reset()");
    ::setenv("AWS_ACCESS_KEY_ID", eval("key_id").c_str(), 1);
    ::setenv("AWS_SECRET_ACCESS_KEY", eval("secret").c_str(), 1);
    for (const char* name : {"AWS_SESSION_TOKEN", "AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ENDPOINT_URL_STS",
                             "AWS_EC2_METADATA_SERVICE_ENDPOINT"})
      ::unsetenv(name);
    return new_s3_location(eval("endpoint"), eval("bucket"));
  }
  // Evaluates a Python expression over the members of S3Server and returns its value.
  std::string eval(std::string expression) {
    expression += '\n';
    CHECK(::write(socket_.get(), expression.data(), expression.size()) > 0);
    std::string value;
    for (char c = 0;; value += c) {
      CHECK(::read(socket_.get(), &c, 1) == 1);
      if (c == '\n') return value;
    }
  }

 private:
  TestS3Server() {
    int ends[2];
    CHECK(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
    socket_ = Fd(ends[0]);
    const Fd child_end(ends[1]);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    for (const int fd : {STDIN_FILENO, STDOUT_FILENO}) posix_spawn_file_actions_adddup2(&actions, child_end.get(), fd);
    std::string python = "/usr/bin/python3", script = source_path("tests/integration/s3_server.py");
    char* const argv[] = {python.data(), script.data(), nullptr};
    CHECK(posix_spawn(&pid_, argv[0], &actions, nullptr, argv, environ) == 0);
    posix_spawn_file_actions_destroy(&actions);
  }
  ~TestS3Server() {
    socket_.reset();
    ::waitpid(pid_, nullptr, 0);
  }

  Fd socket_;
  pid_t pid_ = 0;
};

}  // namespace helium
