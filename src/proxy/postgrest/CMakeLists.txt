add_component(postgrest DEPS base LIBS fmt::fmt nlohmann_json::nlohmann_json)
