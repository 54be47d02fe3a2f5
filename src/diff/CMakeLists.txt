add_daemon(helium_diff main.cc PREFER base diff_file diff_base diff_rows DEPS diff_base diff_rows diff_schema diff_row_read diff_merge)
