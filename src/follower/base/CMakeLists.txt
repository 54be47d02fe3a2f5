pkg_check_modules(LIBPQ REQUIRED IMPORTED_TARGET libpq)
add_component(follower_base UNOPTIMIZED DEPS base io wire LIBS PkgConfig::LIBPQ nlohmann_json::nlohmann_json fmt::fmt)
