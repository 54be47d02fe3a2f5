#include "compute/agent/server/token_functions.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include "common/auth/random.h"
#include "common/io/durable_file.h"
#include "common/wire/token_access.h"

namespace helium::agent {
namespace {

// The pattern recognizes a schema that this code has created, also after a dump and a restore. Its second part matches
// the functions of development builds. {} is the leeway in seconds.
constexpr const char* kTokenFunctions = R"sql(
  DO $$ BEGIN
    IF to_regnamespace('auth') IS NULL THEN
      CREATE SCHEMA auth;
    ELSIF NOT coalesce(pg_get_functiondef(to_regprocedure('auth.session()'))
                       ~ 'helium.jwt_is_verified|request.jwt.signature', false) THEN
      RAISE 'the database already has a schema "auth"; rename it, or set skip_auth_schema';
    END IF;
  END $$;
  GRANT USAGE ON SCHEMA auth TO PUBLIC;
  CREATE OR REPLACE FUNCTION auth.session() RETURNS jsonb LANGUAGE sql STABLE PARALLEL SAFE RETURN CASE
    WHEN current_setting('helium.jwt_is_verified', true) IS DISTINCT FROM 'on' THEN NULL
    WHEN (nullif(current_setting('request.jwt.claims', true), '')::jsonb ->> 'exp')::numeric + {}
         >= extract(epoch FROM now()) THEN current_setting('request.jwt.claims')::jsonb END;
  CREATE OR REPLACE FUNCTION auth.jwt() RETURNS jsonb LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.session();
  CREATE OR REPLACE FUNCTION auth.user_id() RETURNS text LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.session() ->> 'sub';
  CREATE OR REPLACE FUNCTION auth.uid() RETURNS uuid LANGUAGE sql STABLE PARALLEL SAFE RETURN auth.user_id()::uuid;
  DO $$ DECLARE object text; BEGIN
    FOREACH object IN ARRAY ARRAY['SCHEMA auth', 'FUNCTION auth.session()', 'FUNCTION auth.jwt()',
                                  'FUNCTION auth.user_id()', 'FUNCTION auth.uid()'] LOOP
      EXECUTE format('ALTER %s OWNER TO %s', object,
                     (SELECT datdba::regrole FROM pg_database WHERE datname = current_database()));
    END LOOP;
  END $$)sql";

}  // namespace

Status ensure_claims_key() {
  if (struct stat file{}; ::lstat(wire::kClaimsKeyFile, &file) == 0 && file.st_size == wire::kClaimsKeyBytes) return {};
  // The file is not synced. After a power failure it is missing or empty, and no signature outlives a transaction.
  HELIUM_ASSIGN(const Fd file, open_file(wire::kClaimsKeyFile, O_CREAT | O_TRUNC | O_WRONLY | O_NOFOLLOW, 0600));
  return pwrite_all(file, auth::random_bytes(wire::kClaimsKeyBytes), 0);
}

std::string token_functions_sql() { return fmt::format(kTokenFunctions, wire::kTokenLeewaySeconds); }

}  // namespace helium::agent
