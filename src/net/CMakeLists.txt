find_package(Boost 1.81 REQUIRED CONFIG)
add_component(net DEPS base io LIBS Boost::headers NO_UNITY http_server.cc FUZZED target.cc WAITS)
target_compile_options(net PRIVATE ${HELIUM_BARELY_OPTIMIZED})
