add_daemon(wal_dump wal_dump.cc DEPS pg io)
add_daemon(layer_dump layer_dump.cc DEPS layer io LIBS fmt::fmt)
