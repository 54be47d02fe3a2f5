find_package(prometheus-cpp REQUIRED)
find_package(Boost 1.81 REQUIRED CONFIG)
# The package's compiler flags affect the size of its classes, so never include its header without them.
find_package(PkgConfig REQUIRED)
pkg_check_modules(HTTPLIB REQUIRED IMPORTED_TARGET cpp-httplib)
add_component(http DEPS base io auth LIBS Boost::headers prometheus-cpp::core nlohmann_json::nlohmann_json
              NO_UNITY http_server.cc FUZZED target.cc WAITS)
target_link_libraries(http PRIVATE PkgConfig::HTTPLIB)
target_link_libraries(http_test PRIVATE PkgConfig::HTTPLIB)
