pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
add_component(base LIBS fmt::fmt spdlog::spdlog PkgConfig::CRYPTO FUZZED ids.cc lsn.cc)
