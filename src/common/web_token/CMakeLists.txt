pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
pkg_check_modules(LIBJWT REQUIRED IMPORTED_TARGET libjwt)
add_component(web_token DEPS auth LIBS nlohmann_json::nlohmann_json PkgConfig::LIBJWT PkgConfig::CRYPTO)
