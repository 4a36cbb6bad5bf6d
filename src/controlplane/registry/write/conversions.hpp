// Converts custom objects for the synchronous steps of a write, which must not occupy a worker
// while a webhook is called. A step that needs the webhook ends with api::kConvertFirst.
// make_plan() then calls the webhook and repeats the step, which finds the answer here.
#pragma once

#include "storage/custom_versions.hpp"

namespace skiff::registry {

class Conversions {
 public:
  // Like convert_custom(), but may end with api::kConvertFirst. May be called on a worker.
  Result<Value> convert(const api::ResourcePtr& to, Value doc);

  // Call only after api::kConvertFirst. A failure becomes the result of convert().
  Task<void> call_webhook(Admission* webhooks);

 private:
  struct WebhookCall {
    api::ResourcePtr to;
    Value doc;
    std::optional<Result<Value>> result;
  };
  std::vector<WebhookCall> calls_;
};

}  // namespace skiff::registry
