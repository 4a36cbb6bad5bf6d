#include "write/conversions.hpp"

#include "core/errors.hpp"
#include "skiff/api/apply.hpp"

namespace skiff::registry {

Result<Value> Conversions::convert(const api::ResourcePtr& to, Value doc) {
  // An apply needs four for each version that its object's managers use.
  constexpr std::size_t kMaxCalls = 64;
  if (convert_locally(*to, doc)) return doc;
  for (const WebhookCall& call : calls_) {
    if (call.result && call.to.get() == to.get() && call.doc == doc) return *call.result;
  }
  if (calls_.size() == kMaxCalls) return errors::internal("managedFields names too many versions");
  if (calls_.empty() || calls_.back().result) calls_.push_back({to, std::move(doc), std::nullopt});
  return make_error(Code::canceled, api::kConvertFirst,
                    "the conversion webhook has to be called first");
}

Task<void> Conversions::call_webhook(Admission* webhooks) {
  WebhookCall& call = calls_.back();
  call.result.emplace(co_await convert_custom(webhooks, call.to, call.doc));
}

}  // namespace skiff::registry
