add_component(merge_report UNOPTIMIZED DEPS base diff_file LIBS fmt::fmt nlohmann_json::nlohmann_json)
