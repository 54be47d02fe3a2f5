// Checks the signature with which the proxy passes the claims of a JSON Web Token (docs/protocols/proxy.md).
//
// The result is the read-only setting helium.jwt_is_verified, which auth.session() reads. The check needs a key file
// that no client may read. As an SQL function it would belong to a superuser, and a dump could not be restored.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 guc.h.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster, after it has initialized its settings and before it accepts clients. Until then, a
// client could set a value of that name.
void define_token_setting();

}  // namespace helium::vfs
