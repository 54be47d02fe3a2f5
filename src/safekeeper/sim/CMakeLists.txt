# The simulation compiles its own copy of the WAL service with the hooks for planted bugs (common/base/testing/planted_bugs.h), which
# production builds do not have. Code that needs sockets or a terminal is left out.
find_package(prometheus-cpp REQUIRED)
find_package(CLI11 REQUIRED)
file(GLOB_RECURSE simulated CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/src/safekeeper/*.cc)
list(FILTER simulated EXCLUDE REGEX "/src/safekeeper/sim/")
list(FILTER simulated EXCLUDE REGEX "(_test|_fuzz|_bench|main|pg_server|http_api|membership_inquiry|push_session|feed_session|inspect[a-z_]*)\\.cc$")
list(APPEND simulated ${PROJECT_SOURCE_DIR}/src/common/walclient/proposer.cc
     ${PROJECT_SOURCE_DIR}/src/common/walclient/membership_change.cc)

add_component(sim DEPS base io auth pg wire http broker_client walclient object_store LIBS prometheus-cpp::core nlohmann_json::nlohmann_json)
add_sources(sim ${simulated})
use_precompiled_header(sim)
target_compile_definitions(sim PUBLIC HELIUM_PLANTED_BUGS)

add_executable(wal_sim sim_main.cc)
target_link_libraries(wal_sim PRIVATE sim CLI11::CLI11)
target_compile_options(wal_sim PRIVATE ${HELIUM_BARELY_OPTIMIZED})
target_compile_options(sim_test PRIVATE -O1)  # The simulation runs this target's template instantiations.
