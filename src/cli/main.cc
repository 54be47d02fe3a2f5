// The entry point of `helium`, the command-line program.
#include <sys/stat.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>

#include "cli/command_line.h"

int main(int argc, char** argv) {
  ::umask(0077);  // Other users must not be able to read the cluster's files.
  std::signal(SIGPIPE, SIG_IGN);
  const int status = helium::cli::run(argc, argv);
  std::fflush(stdout);
  // A thread may still be waiting for an unresponsive safekeeper, so exit without running static destructors.
  std::_Exit(status);
}
