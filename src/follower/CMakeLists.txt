add_component(follower UNOPTIMIZED DEPS base io auth pg wire http process sandbox redo walclient agent transfer follower_base follower_logical
              FUZZED physical/wal_rewriter.cc physical/history.cc physical/backup_wal.cc)
add_daemon(helium_follower main.cc UNOPTIMIZED DEPS follower)
