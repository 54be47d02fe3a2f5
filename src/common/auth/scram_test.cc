#include "common/auth/scram.h"

#include <gtest/gtest.h>

#include "common/auth/base64.h"

namespace helium::auth {
namespace {

// The example of RFC 7677.
constexpr std::string_view kRfcFirst = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
constexpr std::string_view kRfcFinal =
    "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const ScramVerifier& pencil() {
  static const ScramVerifier verifier = derive_verifier("pencil", *from_base64("W22ZaJ0SNY7soEsUEjb6gQ=="), 4096);
  return verifier;
}
ScramServer rfc_server(Bytes binding = {}) { return {pencil(), std::move(binding), "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"}; }

TEST(Scram, TheServerMatchesTheRfcExampleAndLearnsTheClientKey) {
  ScramServer server = rfc_server();
  ASSERT_TRUE(server.first(kScram, kRfcFirst));
  EXPECT_EQ(server.last(kRfcFinal).value(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
  EXPECT_EQ(server.client_key(), check_password(pencil(), "pencil"));
}

TEST(Scram, NoModifiedTruncatedOrReplayedProofIsAccepted) {
  for (size_t i = 0; i < kRfcFinal.size(); ++i) {
    std::string changed(kRfcFinal);
    changed[i] ^= 1;
    for (const std::string& message : {changed, changed.substr(0, i)}) {
      ScramServer server = rfc_server();
      ASSERT_TRUE(server.first(kScram, kRfcFirst));
      EXPECT_FALSE(server.last(message)) << message;
    }
  }
  ScramServer later(pencil(), {}, "another");
  ASSERT_TRUE(later.first(kScram, kRfcFirst));
  EXPECT_FALSE(later.last(kRfcFinal));
}

TEST(Scram, RejectsStrippedChannelBindingAndAnotherCertificate) {
  const Bytes ours(32, std::byte{'a'});
  EXPECT_FALSE(rfc_server(ours).first(kScram, "y,,n=,r=x"));
  EXPECT_FALSE(rfc_server(ours).first(kScramPlus, "n,,n=,r=x"));
  EXPECT_FALSE(rfc_server().first(kScramPlus, "p=tls-server-end-point,,n=,r=x"));
  for (const char certificate : {'a', 'b'}) {
    ScramServer server(pencil(), ours, "y");
    ASSERT_TRUE(server.first(kScramPlus, "p=tls-server-end-point,,n=,r=x"));
    const std::string channel = to_base64(as_bytes("p=tls-server-end-point,," + std::string(32, certificate)));
    const ErrorCode code = server.last("c=" + channel + ",r=xy,p=" + to_base64(ScramKey{})).error().code;
    // Certificate 'a' is the server's own, so its channel binding is accepted and only the wrong proof fails
    // (kInvalid). The binding to certificate 'b' is rejected earlier, as a protocol violation (kCorrupt).
    EXPECT_EQ(code, certificate == 'a' ? ErrorCode::kInvalid : ErrorCode::kCorrupt);
  }
}

TEST(Scram, AClientKeyMatchesOnlyItsOwnVerifier) {
  for (const ScramVerifier& stored :
       {pencil(), *parse_verifier(make_verifier("pencil")), mock_verifier(as_bytes("s"), "x")}) {
    ScramClient client(pencil(), *check_password(pencil(), "pencil"), "abc");
    ScramServer server(stored, {}, "def");
    const Result<std::string> response = server.last(client.last(server.first(kScram, client.first()).value()).value());
    EXPECT_EQ(response.has_value(), stored == pencil());
    EXPECT_EQ(client.verify(response.value_or("v=")).has_value(), stored == pencil());
  }
}

TEST(Scram, MalformedVerifiersAreRejected) {
  const std::string text = format_verifier(pencil());
  EXPECT_EQ(parse_verifier(text), pencil());
  for (size_t size = 0; size < text.size(); ++size) EXPECT_FALSE(parse_verifier(text.substr(0, size)));
  EXPECT_FALSE(check_password(pencil(), "pencik"));
}

}  // namespace
}  // namespace helium::auth
