add_component(control_sim UNOPTIMIZED PRECOMPILED control DEPS api NO_UNITY failover_model_test.cc)
# This model runs thousands of schedules.
if(NOT HELIUM_UNIT_ONLY)
  set_source_files_properties(failover_model_test.cc PROPERTIES COMPILE_OPTIONS -O1 SKIP_PRECOMPILE_HEADERS ON)
endif()
