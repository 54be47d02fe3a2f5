add_component(sim DEPS safekeeper)
add_test_program(wal_sim sim_main.cc DEPS sim)
