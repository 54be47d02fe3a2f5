find_package(prometheus-cpp REQUIRED)
find_package(Boost 1.81 REQUIRED CONFIG)
add_component(http DEPS base io auth LIBS Boost::headers prometheus-cpp::core nlohmann_json::nlohmann_json
              FUZZED target.cc WAITS)
