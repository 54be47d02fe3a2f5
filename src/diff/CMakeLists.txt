add_daemon(helium_diff main.cc DEPS diff_base)
