add_component(diff_merge UNOPTIMIZED DEPS base diff_file diff_base diff_schema diff_rows merge_report diff_identities
              LIBS fmt::fmt nlohmann_json::nlohmann_json)
