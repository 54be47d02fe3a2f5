find_package(prometheus-cpp REQUIRED)
add_component(broker DEPS base io auth broker_client)
add_daemon(storage_broker main.cc DEPS broker http LIBS prometheus-cpp::core nlohmann_json::nlohmann_json)
