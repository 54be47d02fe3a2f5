add_component(state UNOPTIMIZED DEPS base io auth http object_store process wire LIBS nlohmann_json::nlohmann_json)
find_package(SQLite3 REQUIRED)
target_link_libraries(state PRIVATE SQLite::SQLite3)
target_link_options(state INTERFACE LINKER:--wrap=nanosleep,--undefined=__wrap_nanosleep)  # for sleep_check.cc
target_compile_definitions(state PRIVATE HELIUM_VERSION="${PROJECT_VERSION}")
