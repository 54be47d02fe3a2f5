add_component(diff_rows DEPS base io diff_file diff_base diff_schema diff_identities LIBS nlohmann_json::nlohmann_json fmt::fmt)
