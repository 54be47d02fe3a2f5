find_package(Boost 1.81 REQUIRED CONFIG)
find_package(OpenSSL REQUIRED)
find_package(prometheus-cpp REQUIRED)
pkg_check_modules(LIBIDN REQUIRED IMPORTED_TARGET libidn)
add_component(proxy DEPS base io auth pg wire http web_token postgrest
              LIBS Boost::headers OpenSSL::SSL PkgConfig::LIBIDN prometheus-cpp::core nlohmann_json::nlohmann_json
              NO_UNITY web/http_message.cc
              FUZZED session/greeting.cc session/proxy_header.cc session/traffic.cc web/websocket.cc web/http_message.cc
                     pool/conversation.cc pool/statements.cc sql/sql_request.cc sql/sql_response.cc)
add_daemon(helium_proxy main.cc DEPS proxy)
