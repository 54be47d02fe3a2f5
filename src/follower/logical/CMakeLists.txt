add_component(follower_logical UNOPTIMIZED DEPS base wire follower_base diff_file diff_base diff_schema
              LIBS nlohmann_json::nlohmann_json fmt::fmt FUZZED pgoutput.cc)
