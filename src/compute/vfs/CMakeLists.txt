add_component(vfs HOT DEPS base io pg EXCLUDE preload testing
              FUZZED shared/path_map.cc warm_start/cache_manifest.cc warm_start/hot_blocks.cc)

# The library that LD_PRELOAD loads into PostgreSQL. It depends only on libc, and exports only the calls that it replaces.
add_library(helium_vfs SHARED)
add_sources(helium_vfs preload/read_only.cc
  preload/real.cc preload/process.cc preload/resolved_path.cc preload/blocks.cc preload/files.cc preload/wal.cc
  preload/auxiliary.cc preload/postgres/system_settings.cc preload/full_disk.cc preload/fd_location.cc preload/hooks.cc preload/extension_hooks.cc
  preload/block_writes.cc preload/postgres/backend_tasks.cc preload/postgres/shutdown.cc shared/block_slots.cc shared/futex.cc
  preload/postgres/base_backup.cc preload/postgres/cancellation.cc shared/process_identity.cc
  preload/outbox.cc preload/postgres/statistics.cc preload/postgres/old_wal.cc preload/postgres/launcher.cc preload/postgres/shared_memory.cc
  preload/postgres/new_files.cc preload/postgres/new_sequences.cc preload/postgres/token_claims.cc
  preload/postgres/tables/forced_row_security.cc preload/postgres/parallel_memory.cc preload/postgres/session_report.cc
  preload/postgres/trusted_extensions.cc preload/postgres/file_access.cc preload/postgres/catalog_writes.cc preload/postgres/demotion.cc
  preload/postgres/tables/suspensions.cc
  preload/postgres/superuser_sql.cc preload/postgres/roles/former_owners.cc preload/postgres/roles/copy_loader.cc
  preload/index_prefetch.cc shared/index_order.cc
  shared/arena.cc shared/path_map.cc shared/tablespace_files.cc shared/wal_reserve.cc
  preload/portable_sha256.cc ../../common/pg/files/auxiliary_file.cc ../../common/pg/files/system_settings.cc
  APART preload/real.cc preload/hooks.cc preload/extension_hooks.cc preload/wal.cc preload/auxiliary.cc
  preload/postgres/parallel_memory.cc)
target_include_directories(helium_vfs PRIVATE ${PROJECT_SOURCE_DIR}/src)
target_compile_options(helium_vfs PRIVATE -O2 -Wall -Wextra -Wno-missing-field-initializers -fvisibility=hidden -fno-exceptions -fno-rtti
  -fno-threadsafe-statics -U_FORTIFY_SOURCE -ftls-model=initial-exec -fno-sanitize=all ${HELIUM_PROCESSOR_OPTIONS})
target_link_options(helium_vfs PRIVATE -static-libstdc++ -static-libgcc -fno-sanitize=all -Wl,--no-undefined,--build-id
  -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/preload/exports.map)
target_link_libraries(helium_vfs PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(helium_vfs PROPERTIES INSTALL_RPATH "" LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/preload/exports.map)

# Test support: a page source that reads a directory, and an agent around it (testing/run_postgres.py).
add_library(vfs_testing STATIC testing/directory_source.cc)
target_link_libraries(vfs_testing PUBLIC vfs)
use_precompiled_header(vfs_testing)
add_executable(vfs_dir_agent testing/dir_agent_main.cc)
target_link_libraries(vfs_dir_agent PRIVATE vfs_testing failpoints_enabled)
use_precompiled_header(vfs_dir_agent)
set_target_properties(vfs_dir_agent PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

add_executable(vfs_preload_program testing/preload_program_main.cc testing/access_methods.cc)
target_include_directories(vfs_preload_program PRIVATE ${PROJECT_SOURCE_DIR}/src)
target_link_options(vfs_preload_program PRIVATE -rdynamic -fno-sanitize=all)
target_compile_options(vfs_preload_program PRIVATE -O2 -U_FORTIFY_SOURCE -fno-sanitize=all)
set_target_properties(vfs_preload_program PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
target_link_libraries(vfs_test PRIVATE vfs_testing)
add_dependencies(vfs_test helium_vfs vfs_preload_program)
add_test(NAME vfs_postgres_test COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/testing/run_postgres.py
  $<TARGET_FILE:vfs_dir_agent> $<TARGET_FILE:helium_vfs>)
set_tests_properties(vfs_postgres_test PROPERTIES SKIP_RETURN_CODE 77)
