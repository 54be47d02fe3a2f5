find_package(prometheus-cpp REQUIRED)
find_package(CLI11 REQUIRED)
add_component(broker DEPS base io auth broker_client WAITS)
add_daemon(storage_broker main.cc DEPS broker http LIBS CLI11::CLI11 prometheus-cpp::core nlohmann_json::nlohmann_json)
