add_component(process DEPS base io LIBS nlohmann_json::nlohmann_json)
