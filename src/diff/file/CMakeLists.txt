find_package(SQLite3 REQUIRED)
add_component(diff_file DEPS base io LIBS SQLite3::SQLite3 nlohmann_json::nlohmann_json fmt::fmt)
