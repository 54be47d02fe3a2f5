find_package(OpenSSL REQUIRED)
add_component(node UNOPTIMIZED DEPS state http wire LIBS OpenSSL::Crypto NO_UNITY lease.cc FUZZED node_messages.cc)
# The models spend most of their time in this file.
set_source_files_properties(lease.cc PROPERTIES COMPILE_OPTIONS -O1 SKIP_PRECOMPILE_HEADERS ON)
