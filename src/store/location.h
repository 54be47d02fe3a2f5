// StoreLocation: where an object store is, as a user says it, and its options on a command line. No secret is in here.
//
// Plain values. open_store.h makes a store of one.

#pragma once

#include <string>
#include <vector>

namespace helium {

struct S3Access {
  std::string endpoint;   // http://HOST[:PORT] or https://HOST[:PORT]
  std::string region;     // empty: us-east-1
  std::string keys_file;  // empty: the keys are in the environment
  std::string ca_file;    // whom https trusts; empty: whom the system does
  friend bool operator==(const S3Access&, const S3Access&) = default;
};

struct StoreLocation {
  std::string text;  // a folder, or s3://BUCKET[/PREFIX]
  S3Access s3;

  bool is_folder() const { return text.find("://") == std::string::npos; }
};

// `app` is a CLI::App. The program adds --object-store itself, and says what it keeps there.
void add_s3_options(auto& app, S3Access& s3) {
  app.add_option("--s3-endpoint", s3.endpoint, "URL of the server of an s3:// object store: https://HOST[:PORT], or http://");
  app.add_option("--s3-region", s3.region, "region of the bucket; without it, us-east-1");
  app.add_option("--s3-keys-file", s3.keys_file,
                 "file of mode 0600 with the lines AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=...; without it, "
                 "these are taken from the environment");
  app.add_option("--s3-ca-file", s3.ca_file, "certificates (PEM) that https trusts in place of the system's");
}

// Appends --object-store and the options above.
void append_arguments(const StoreLocation& location, std::vector<std::string>& arguments);

}  // namespace helium
