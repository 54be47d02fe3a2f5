find_package(CLI11 REQUIRED)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
add_component(base ALWAYS_OPTIMIZED LIBS fmt::fmt spdlog::spdlog nlohmann_json::nlohmann_json PkgConfig::CRYPTO
              EXCLUDE text/program_options.cc FUZZED ids.cc lsn.cc text/json.cc)
add_precompiled_code(base)

# The linker keeps the first copy of each template. This file is not optimized, so it must be the last member of the
# library that is linked last.
target_sources(base PRIVATE text/program_options.cc)
set_property(SOURCE text/program_options.cc PROPERTY COMPILE_OPTIONS ${HELIUM_UNOPTIMIZED})
target_link_libraries(base PRIVATE CLI11::CLI11)
use_precompiled_header(base)
