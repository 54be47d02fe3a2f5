#include "compute/agent/server/token_functions.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include "common/auth/random.h"
#include "common/io/durable_file.h"
#include "common/wire/token_access.h"

namespace helium::agent {
namespace {

// PostgreSQL's current directory is its data directory, which lies in the endpoint's directory. The signatures are
// hashed before they are compared, so that the time of the comparison reveals nothing about the right one.
constexpr const char* kTokenFunctions = R"sql(
  DO $$ BEGIN
    IF EXISTS (SELECT FROM pg_namespace JOIN pg_roles r ON r.oid = nspowner WHERE nspname = 'auth' AND NOT rolsuper) THEN
      RAISE 'the database already has a schema "auth"; rename it, or set skip_auth_schema';
    ELSIF to_regnamespace('auth') IS NULL THEN
      CREATE SCHEMA auth;
    END IF;
  END $$;
  GRANT USAGE ON SCHEMA auth TO PUBLIC;
  CREATE OR REPLACE FUNCTION auth.session() RETURNS jsonb
  LANGUAGE plpgsql STABLE PARALLEL SAFE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  DECLARE
    claims text := current_setting('request.jwt.claims', true);
    given text := current_setting('request.jwt.signature', true);
    key bytea;
    expected text;
  BEGIN
    IF coalesce(claims, '') = '' OR coalesce(given, '') = '' THEN RETURN NULL; END IF;
    key := pg_read_binary_file('../{}');
    expected := encode(sha256(substr(key, 65) || sha256(substr(key, 1, 64) || convert_to(claims, 'UTF8'))), 'hex');
    IF length(key) <> {} OR sha256(convert_to(expected, 'UTF8')) <> sha256(convert_to(given, 'UTF8')) THEN
      RETURN NULL;
    END IF;
    RETURN CASE WHEN (claims::jsonb ->> 'exp')::numeric + {} >= extract(epoch FROM now()) THEN claims::jsonb END;
  END $$;
  CREATE OR REPLACE FUNCTION auth.jwt() RETURNS jsonb LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.session();
  CREATE OR REPLACE FUNCTION auth.user_id() RETURNS text LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.session() ->> 'sub';
  CREATE OR REPLACE FUNCTION auth.uid() RETURNS uuid LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.user_id()::uuid)sql";

}  // namespace

Status ensure_claims_key() {
  if (struct stat file{}; ::lstat(wire::kClaimsKeyFile, &file) == 0 && file.st_size == wire::kClaimsKeyBytes) return {};
  // The file is not synced. After a power failure it is missing or empty, and no signature outlives a transaction.
  HELIUM_ASSIGN(const Fd file, open_file(wire::kClaimsKeyFile, O_CREAT | O_TRUNC | O_WRONLY | O_NOFOLLOW, 0600));
  return pwrite_all(file, auth::random_bytes(wire::kClaimsKeyBytes), 0);
}

std::string token_functions_sql() {
  return fmt::format(kTokenFunctions, wire::kClaimsKeyFile, wire::kClaimsKeyBytes, wire::kTokenLeewaySeconds);
}

}  // namespace helium::agent
