// Fuzzes Conversation with a hostile client and a hostile server. The input is a list of steps. Each has a byte that
// selects the side, a message type, a payload size and the payload.

#include <string>

#include "common/base/check.h"
#include "proxy/pool/conversation.h"
#include "proxy/session/messages.h"

using namespace helium::proxy;

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  MemoryBudget budget(0);
  StatementStore store(4000, budget, "project");
  {
    ServerState servers[2];
    Conversation conversation(store, {}, {});
    bool is_attached = false;
    for (FieldReader steps({reinterpret_cast<const char*>(data), size}); !steps.rest().empty();) {
      const uint32_t choice = steps.number(1);
      const char type = static_cast<char>(steps.number(1));
      const std::string_view payload = steps.bytes(steps.number(1) % 32);
      std::string bytes, out;
      if (choice & 8)
        bytes = payload;
      else if (choice & 16)
        append_message(bytes, 'S', {kSessionReportName, kZeroByte, payload});
      else
        append_message(bytes, type, {payload});
      if ((choice & 1) == 0)
        conversation.from_client(bytes);
      else if (is_attached && !conversation.from_server(bytes, out))
        break;

      ClientResult<Conversation::Needs> needs = conversation.advance(out);
      if (needs == Conversation::Needs::kServer && (choice & 2)) {
        conversation.reject({kQueryCanceled, "canceled", ""}, out);
        needs = conversation.advance(out);
      }
      if (needs == Conversation::Needs::kServer) {
        CHECK(!is_attached);
        ServerState& server = servers[choice >> 2 & 1];
        server.hand_over(1, conversation.overrides());
        conversation.attach(server, false);
        is_attached = true;
        needs = conversation.advance(out);
      }
      if (!needs || needs == Conversation::Needs::kNothing) break;
      if (is_attached && conversation.is_idle() && conversation.begin_check().empty() && !conversation.is_pinned()) {
        conversation.detach();
        is_attached = false;
      }
    }
  }
  CHECK(store.bytes() == 0);
  return 0;
}
