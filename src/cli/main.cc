// helium: the command line.
#include <sys/stat.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>

#include "cli/command_line.h"

int main(int argc, char** argv) {
  ::umask(0077);  // a cluster is nobody else's to read
  std::signal(SIGPIPE, SIG_IGN);
  const int status = helium::cli::run(argc, argv);
  std::fflush(stdout);
  // A thread may still wait for a silent safekeeper: end without destructors under its feet.
  std::_Exit(status);
}
