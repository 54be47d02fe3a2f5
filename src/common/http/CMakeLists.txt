find_package(prometheus-cpp REQUIRED)
find_package(Boost 1.81 REQUIRED CONFIG)
find_package(OpenSSL REQUIRED)
add_component(http DEPS base io auth LIBS Boost::headers OpenSSL::SSL prometheus-cpp::core nlohmann_json::nlohmann_json
              FUZZED target.cc)
