// Parses the command line, runs the selected command, and reports usage errors.
#pragma once

namespace helium::cli {

// Returns the exit status: 0 for success, 1 for failure (the error and its hint go to stderr), 2 for wrong usage.
int run(int argc, char** argv);

}  // namespace helium::cli
