// Goal: a stored operation keeps all parts of its error, and its optional fields may be absent.

#include "control/core/operations/operation_store.h"

#include <gtest/gtest.h>

#include "control/core/public_error.h"

namespace helium::control {
namespace {

TEST(OperationStore, TheDetailAndTheHintOfAnErrorAreStored) {
  const Operation operation{
      .id = "1", .tenant = random_id<TenantId>(), .error = {kObjectLocked, "message", "detail", "Hint."}};
  const Error error = decode_operation(encode_operation(operation)).value().error;
  EXPECT_EQ(error.code, kObjectLocked);
  EXPECT_EQ(error.message, "message");
  EXPECT_EQ(error.detail, "detail");
  EXPECT_EQ(error.hint, "Hint.");
}

TEST(OperationStore, TheOperationOfACommandStaysOne) {
  for (const bool is_command : {false, true}) {
    const Operation operation{.id = "1", .tenant = random_id<TenantId>(), .is_command = is_command};
    EXPECT_EQ(decode_operation(encode_operation(operation)).value().is_command, is_command);
  }
}

TEST(OperationStore, AnOperationWithoutOptionalFieldsKeepsItsPublicError) {
  const Result<Operation> operation = decode_operation(R"({"id": "1", "action": "start_compute",
      "tenant_id": "0123456789abcdef0123456789abcdef", "branch_id": "", "endpoint_id": "", "request_digest": "",
      "holds": [], "shares": [], "steps": [{"kind": "start", "endpoint": "a"}], "next_step": 0, "failures": 1,
      "has_failed": true, "error.code": 422, "error.message": "a rule", "created_at": 1, "updated_at": 2})");
  ASSERT_TRUE(operation) << operation.error().full_text();
  EXPECT_EQ(operation->error.code, kNotAllowed);
  EXPECT_EQ(public_text(operation->error), "a rule");
}

}  // namespace
}  // namespace helium::control
