pkg_check_modules(LIBSECCOMP REQUIRED IMPORTED_TARGET libseccomp)
add_component(sandbox DEPS base io wire process LIBS PkgConfig::LIBSECCOMP nlohmann_json::nlohmann_json FUZZED egress.cc)
