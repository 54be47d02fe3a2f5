// A keyring in a temporary directory, for tests. Its destructor turns authentication off again for this process.

#pragma once

#include "common/auth/identity.h"
#include "common/auth/keyring.h"

namespace helium::auth {

struct TestKeys {
  TestKeys() { Keyring::create(dir, "password").value(); }
  ~TestKeys() {
    load_credentials("").value();
    std::filesystem::remove_all(dir);
  }
  Keyring open() const { return Keyring::open(dir).value(); }
  void authenticate_as(const Claims& claims) const { load_credentials(open().issue("test", claims).value()).value(); }
  std::string token(const Claims& claims) const { return sign_token(open().state().signer, claims); }
  void rotate() const {
    const SecretKey key = open().add_signing_key().value();
    open().use_signing_key(key).value();
    open().end_rotation().value();
  }

  const std::filesystem::path dir =
      std::filesystem::temp_directory_path() / ("helium-keys-" + std::to_string(random_u64()));
};

}  // namespace helium::auth
