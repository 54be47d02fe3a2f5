find_package(Protobuf REQUIRED)
find_package(gRPC CONFIG REQUIRED)
find_program(HELIUM_GRPC_PLUGIN grpc_cpp_plugin REQUIRED)

# The generated code is a separate library, so that Helium's warning flags do not apply to it.
add_library(broker_proto STATIC broker.proto)
target_link_libraries(broker_proto PUBLIC gRPC::grpc++ protobuf::libprotobuf)
target_compile_options(broker_proto PRIVATE -O1 ${HELIUM_LIGHTLY_OPTIMIZED} $<$<BOOL:${HELIUM_UNIT_ONLY}>:-O0>)
target_compile_options(broker_proto PUBLIC -Wno-cpp)  # Debian's Abseil includes <ciso646>, which has a #warning.
target_include_directories(broker_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR}/proto
                           ${CMAKE_CURRENT_BINARY_DIR}/proto/broker)
file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/proto/broker)
protobuf_generate(TARGET broker_proto LANGUAGE cpp
                  PROTOC_OUT_DIR ${CMAKE_CURRENT_BINARY_DIR}/proto/broker)
protobuf_generate(TARGET broker_proto LANGUAGE grpc
                  PROTOC_OUT_DIR ${CMAKE_CURRENT_BINARY_DIR}/proto/broker
                  GENERATE_EXTENSIONS .grpc.pb.h .grpc.pb.cc
                  PLUGIN protoc-gen-grpc=${HELIUM_GRPC_PLUGIN})

add_component(broker_client DEPS base io auth LIBS broker_proto FUZZED message.cc)
