add_component(diff_schema UNOPTIMIZED DEPS base pg diff_file diff_base diff_identities LIBS nlohmann_json::nlohmann_json fmt::fmt)
