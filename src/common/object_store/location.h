// StoreLocation is the location of an object store as the user specifies it, together with its command line options. It
// is a plain value and contains no secrets. open_store.h opens the store at a location.

#pragma once

#include <string>
#include <vector>

namespace helium {

struct S3Access {
  std::string endpoint;   // http://HOST[:PORT] or https://HOST[:PORT]
  std::string region;     // Empty means us-east-1.
  std::string keys_file;  // Empty means that the keys come from the environment.
  std::string ca_file;    // The CA certificates for https. Empty means the system's.
  friend bool operator==(const S3Access&, const S3Access&) = default;
};

struct StoreLocation {
  std::string text;  // A directory, or s3://BUCKET[/PREFIX].
  S3Access s3;

  bool is_directory() const { return text.find("://") == std::string::npos; }
};

// Adds the --s3 options to `app`, which is a CLI::App. Each program adds --object-store itself, with a help text that
// describes what it stores there.
void add_s3_options(auto& app, S3Access& s3) {
  app.add_option("--s3-endpoint", s3.endpoint, "URL of the S3 server: https://HOST[:PORT] or http://HOST[:PORT].");
  app.add_option("--s3-region", s3.region, "Region of the bucket. Default: us-east-1.");
  app.add_option("--s3-keys-file", s3.keys_file,
                 "File with mode 0600 that contains the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=... "
                 "By default, the keys are read from the environment.");
  app.add_option("--s3-ca-file", s3.ca_file, "CA certificates (PEM file) to trust instead of the system's.");
}

// Appends --object-store and the --s3 options of `location` to a command line.
void append_arguments(const StoreLocation& location, std::vector<std::string>& arguments);

}  // namespace helium
