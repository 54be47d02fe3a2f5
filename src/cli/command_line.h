// From arguments to a command, and what is said of wrong ones.
#pragma once

namespace helium::cli {

// The exit status: 0 done, 1 it failed (one line on stderr says what to do), 2 wrong usage.
int run(int argc, char** argv);

}  // namespace helium::cli
