// Goal: only a token that one of the provider's keys has signed is accepted.
// Method: tokens and keys made with Node's crypto module, and changed copies of them.
#include "common/web_token/signature.h"

#include <gtest/gtest.h>
#include "common/base/text/json.h"

namespace helium::jwt {
namespace {

constexpr const char* kKeys =
    R"({"keys":[{"kty":"RSA","n":"rKLVytrXztMVcR_tXHmiotaFiEtetxu_Bxmu25CU9Xty4rHF3Q9kbFraFmKCNK_D2-fD5lDrF_khfZkcv)"
    R"(YJ3aWFzNAOkxOYRDd8mLhHTSsw2rRW7KZxWiZPZU8xjdpQ1gN4hJN-D-QnPx5n-1T_TPONuzLZFqmJBnMvAfjwFM6Ht5gf5IGMzmBQBCRWWE)"
    R"(ka252vpiGYOPbil-5rv17nvxX7cqjw2NX7vBGE7InbrYBjmxOgQmvrOKDshgwUWy4ILk5lQ-9rbguNDgSkuR8uMvP_BceQ-22P84gObsuBjQ)"
    R"(b_QA_aoONIOgURdKG6EPAiFa6rGB8ekttKXbo3DRwgVyQ","e":"AQAB","kid":"RS256"},{"kty":"EC","x":"wZQfuv210YOF9zpIRQ)"
    R"(ubDxrt5w7HlEkvcWVOc0yA24I","y":"cnXSt8NAjdBZR_R9NN2HWTC46_Wz_X2fkbXX44vJzbo","crv":"P-256","kid":"ES256"},{")"
    R"(kty":"RSA","n":"uaog8NKZR5SiFE4fiGxji_kySMLAC9fhf22Pfg-Wu4Mj23ugxh8TtC0fK-tYA_JQJyDz0mqc1zIUQjgMUIuEQMJ8ooX5)"
    R"(enGEXvx4uHYe5m4JvQuWKJjl7rjHnh65pVFL8So3CHf6TK96yKA3GolAqmF3iXPUk0ZgDW2-CCjfZ68","e":"AQAB","kid":"weak"},)"
    R"({"kty":"OKP","crv":"Ed25519","alg":"EdDSA","x":"E8CHGwnlK0Lt_yS_b8i8wWjgHeZ7L8goG1UR733jBK4"}]})";
constexpr const char* kRsaToken =
    R"(eyJhbGciOiJSUzI1NiIsImtpZCI6IlJTMjU2In0.eyJzdWIiOiJhbm4ifQ.ZUhtrJkcrsSrAkC2Kqst-YDNLqMSphEmVqMUdqZYNoD9UHwVZ)"
    R"(xXCUIVKZztMwDT8Blqm3lgpoGlIfhfVyOEYvbccqNeSFDQe8f-DbM_tRBNxe5lBWUYYZ4cIRa_Fkk7ezNpXAkAlE2V7T_RnqGEpcKs3R1RJZ)"
    R"(iwa45TvcPVty-dkKJdgO46lgEn5BaSCCR_EX2LtMcZulEUKaXCElJHbmqUKU-STOy4CsVaVWjSj_M9V_oj7N_Sd6o5RzgxqBQrWrOOMgSyw0)"
    R"(wRz8Achmvb4ltyEfufSM4KoI1phJTP29F-gjt-YQ5b73e9LEYHvP4nkipwV3Y0Se_rwLHqCtp9rHA)";
constexpr const char* kEcToken =
    R"(eyJhbGciOiJFUzI1NiIsImtpZCI6IkVTMjU2In0.eyJzdWIiOiJhbm4ifQ.OLaZ9lLoHfER1Lvy2JmpGtC_w0b8A6j0Fx4PheuKYqXjuC32Y)"
    R"(fw8xUyZ3v6beBgzOlNNY6Axu5scfCaXsgFllw)";
constexpr const char* kEdToken = R"(eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhbm4ifQ.FgnSJ7yidrSjonBG5yzpPZ2V2QEVoG)"
                                 R"(5oCZJAgR1pKY-ruT3sM-QmGN_Zj70KONtC5lALxvSuKAkGqTJWW0mbCA)";
constexpr const char* kTokenOf1024BitKey =
    R"(eyJhbGciOiJSUzI1NiIsImtpZCI6IndlYWsifQ.eyJzdWIiOiJhbm4ifQ.WcKy7R6PoB7zSvLG21DiVRw70_k8MyxTp0dJycXZHG4b5-L9gM)"
    R"(KWk4DEXYJJ_rLefsPNY5nJ1cfYPKeEXVZpt7RTR1lGOw6XlSnavfV4k0E7I15VETee57sVpQ8TCt3SkVTU7_1mWY6oJ7eOjIckqo-T61M7pZ)"
    R"(GoNqnI6ZQ-hIk)";
// Signed with HS256, whose secret is the PEM text of the RSA public key.
constexpr const char* kConfusedToken =
    R"(eyJhbGciOiJIUzI1NiIsImtpZCI6IlJTMjU2In0.eyJzdWIiOiJhbm4ifQ.M_b79VuJMuRVxxx2N-bzGcEk4dI2phFWbnOHIk8afRc)";
constexpr const char* kUnsignedToken = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbm4ifQ.";

Result<nlohmann::json> verify(const std::string& token) { return verify_signature(token, parse_json(kKeys)); }

TEST(JwtSignature, AcceptsEachKindOfKeyAndRejectsEveryChangeAndTruncation) {
  for (const std::string token : {kRsaToken, kEcToken, kEdToken}) {
    ASSERT_EQ(verify(token).value_or(nullptr), (nlohmann::json{{"sub", "ann"}}));
    // The last character has bits that encode nothing.
    for (size_t i = 0; i + 1 < token.size(); ++i) {
      std::string changed = token;
      changed[i] = changed[i] == 'A' ? 'B' : 'A';
      EXPECT_FALSE(verify(changed)) << i;
      EXPECT_FALSE(verify(token.substr(0, i))) << i;
    }
  }
}

TEST(JwtSignature, RejectsWeakKeysAndOtherAlgorithms) {
  for (const char* token : {kTokenOf1024BitKey, kConfusedToken, kUnsignedToken}) EXPECT_FALSE(verify(token)) << token;
}

TEST(JwtSignature, DistinguishesAnUnusableTokenFromAnUnknownKey) {
  for (const char* token : {kConfusedToken, kUnsignedToken, "text"})
    EXPECT_EQ(verify(token).error().code, ErrorCode::kInvalid) << token;
  EXPECT_EQ(verify_signature(kEcToken, parse_json(R"({"keys":[]})")).error().code, ErrorCode::kNotFound);
}

TEST(JwtSignature, RejectsMalformedKeySets) {
  for (const char* keys : {"null", "[]", R"({"keys":3})", R"({"keys":[1,{"kty":"EC","crv":"P-256","kid":"ES256"}]})"})
    EXPECT_FALSE(verify_signature(kEcToken, parse_json(keys))) << keys;
}

}  // namespace
}  // namespace helium::jwt
