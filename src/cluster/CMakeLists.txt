add_component(cluster DEPS base io auth store http LIBS nlohmann_json::nlohmann_json)
target_compile_options(cluster PRIVATE ${HELIUM_BARELY_OPTIMIZED})
find_package(SQLite3 REQUIRED)
target_link_libraries(cluster PRIVATE SQLite::SQLite3)
