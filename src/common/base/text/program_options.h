// Parses the command line of a daemon or tool. It hides CLI11, which takes longer to compile than most components.
// Nothing here is thread safe.

#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace helium {

// Refers to one option, and is valid as long as its ProgramOptions. Each function returns the same option.
class ProgramOption {
 public:
  explicit ProgramOption(CLI::Option* option) : option_(option) {}

  ProgramOption required() const;
  ProgramOption needs(ProgramOption other) const;
  ProgramOption excludes(ProgramOption other) const;
  // Prints the variable's present value in the help.
  ProgramOption show_default() const;
  // Takes the value from this environment variable if the option is not given.
  ProgramOption from_environment(const std::string& variable) const;

  // These functions restrict the value. A range includes both ends.
  ProgramOption in_range(int min, int max) const;
  ProgramOption positive() const;
  ProgramOption one_of(const std::vector<std::string>& values) const;
  ProgramOption existing_file() const;
  ProgramOption existing_directory() const;

 private:
  CLI::Option* option_;
};

class ProgramOptions {
 public:
  // `description` begins the help. `name` replaces the program's name in it.
  explicit ProgramOptions(std::string_view description, std::string_view name = "");
  ~ProgramOptions();

  // Adds --version, which prints `text`.
  void add_version(std::string_view text);
  // `names` is like "--listen" or "-e,--entries", or a word for a positional argument. `variable` must live until
  // parse_or_exit() returns. program_options.cc lists the supported types.
  template <typename T>
  ProgramOption add_option(std::string_view names, T& variable, std::string_view help);
  ProgramOption add_flag(std::string_view names, bool& variable, std::string_view help);

  // Sets the variables. Ends the process with status 0 after --help or --version, and with status 2 after it has
  // printed what is wrong with the arguments.
  void parse_or_exit(int argc, char** argv);

 private:
  std::unique_ptr<CLI::App> app_;
};

}  // namespace helium
