add_component(store UNOPTIMIZED DEPS state)
find_package(SQLite3 REQUIRED)
target_link_libraries(store PRIVATE SQLite3::SQLite3)
target_link_options(store INTERFACE LINKER:--wrap=nanosleep,--undefined=__wrap_nanosleep)  # for sleep_check.cc
