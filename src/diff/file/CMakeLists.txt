find_package(SQLite3 REQUIRED)
add_component(diff_file DEPS base io LIBS SQLite::SQLite3 nlohmann_json::nlohmann_json fmt::fmt)
