pkg_check_modules(LIBPQ REQUIRED IMPORTED_TARGET libpq)
add_component(diff_base DEPS base diff_file LIBS PkgConfig::LIBPQ nlohmann_json::nlohmann_json fmt::fmt)
