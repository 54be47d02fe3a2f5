add_component(wire DEPS base pg LIBS nlohmann_json::nlohmann_json)
