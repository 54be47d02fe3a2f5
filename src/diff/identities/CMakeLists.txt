add_component(diff_identities UNOPTIMIZED DEPS base LIBS nlohmann_json::nlohmann_json)
