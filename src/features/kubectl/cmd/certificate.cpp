// kubectl certificate approve and deny.

#include "skiff/api/editors/certificates.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

Result<WriteRequest> plan_decision(const api::Object& current, bool approves, WallTime now) {
  using api::certificatesv1::CertificateSigningRequest;
  const std::string type = approves ? "Approved" : "Denied";
  const std::string opposite = approves ? "Denied" : "Approved";
  for (const auto condition : CertificateSigningRequest(current.root()).status().conditions()) {
    if (condition.type() == type) return patch_with(api::PatchType::merge, api::Value::object());
    if (condition.type() != opposite) continue;
    return bad_request(fmt::format("the request \"{}\" is already {}", current.name(), opposite));
  }
  api::Value next = current.root();
  api::edit<CertificateSigningRequest>(next)
      .status()
      .conditions()
      .add()
      .set_type(type)
      .set_status("True")
      .set_reason(approves ? "KubectlApprove" : "KubectlDeny")
      .set_message(type + " with skiff kubectl certificate.")
      .set_last_update_time(format_time(now));
  return update_to(std::move(next));
}

}  // namespace

Task<Result<int>> run_certificate(Session* s) {
  std::vector<std::string> names = s->request.arguments;
  if (names.empty() || !lists_verb("approve deny", names[0])) {
    co_return bad_request("expected certificate approve|deny NAME...");
  }
  const bool approves = names[0] == "approve";
  names.erase(names.begin());
  SKIFF_CO_TRY(auto targets, co_await find_targets_of(s, "certificatesigningrequests", names));
  const auto plan = [&](const api::Object& current) {
    return plan_decision(current, approves, s->env.clock->wall());
  };
  for (Target& target : targets) {
    target.ref.subresource = "approval";
    const auto decided = co_await send_planned(s, target, plan);
    if (s->check(decided)) print_result(*s, *decided, approves ? "approved" : "denied");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
