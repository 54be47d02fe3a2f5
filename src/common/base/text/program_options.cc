#include "common/base/text/program_options.h"

#include <CLI/CLI.hpp>
#include <cstdint>
#include <cstdlib>
#include <filesystem>

namespace helium {

ProgramOption ProgramOption::required() const { return ProgramOption(option_->required()); }
ProgramOption ProgramOption::needs(ProgramOption other) const { return ProgramOption(option_->needs(other.option_)); }
ProgramOption ProgramOption::excludes(ProgramOption other) const {
  return ProgramOption(option_->excludes(other.option_));
}
ProgramOption ProgramOption::show_default() const { return ProgramOption(option_->capture_default_str()); }
ProgramOption ProgramOption::from_environment(const std::string& variable) const {
  return ProgramOption(option_->envname(variable));
}
ProgramOption ProgramOption::in_range(int min, int max) const {
  return ProgramOption(option_->check(CLI::Range(min, max)));
}
ProgramOption ProgramOption::positive() const { return ProgramOption(option_->check(CLI::PositiveNumber)); }
ProgramOption ProgramOption::one_of(const std::vector<std::string>& values) const {
  return ProgramOption(option_->check(CLI::IsMember(values)));
}
ProgramOption ProgramOption::existing_file() const { return ProgramOption(option_->check(CLI::ExistingFile)); }
ProgramOption ProgramOption::existing_directory() const {
  return ProgramOption(option_->check(CLI::ExistingDirectory));
}

ProgramOptions::ProgramOptions(std::string_view description, std::string_view name)
    : app_(std::make_unique<CLI::App>(std::string(description), std::string(name))) {}

ProgramOptions::~ProgramOptions() = default;

void ProgramOptions::add_version(std::string_view text) {
  app_->set_version_flag("--version", std::string(text), "Print the version and exit.");
}

template <typename T>
ProgramOption ProgramOptions::add_option(std::string_view names, T& variable, std::string_view help) {
  return ProgramOption(app_->add_option(std::string(names), variable, std::string(help)));
}

template ProgramOption ProgramOptions::add_option(std::string_view, int&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, uint16_t&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, uint32_t&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, uint64_t&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, double&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, std::string&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, std::filesystem::path&, std::string_view);
template ProgramOption ProgramOptions::add_option(std::string_view, std::vector<std::string>&, std::string_view);

ProgramOption ProgramOptions::add_flag(std::string_view names, bool& variable, std::string_view help) {
  return ProgramOption(app_->add_flag(std::string(names), variable, std::string(help)));
}

void ProgramOptions::parse_or_exit(int argc, char** argv) {
  try {
    app_->parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    std::exit(app_->exit(error) == 0 ? 0 : 2);
  }
}

}  // namespace helium
