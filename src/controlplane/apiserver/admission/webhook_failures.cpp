#include "admission/webhook_failures.hpp"

#include <fmt/format.h>

#include "skiff/lib/pki/keys.hpp"

namespace skiff::apiserver {

static std::string failure_key(const api::Value& config) {
  return pki::sha256(api::to_json(config));
}

void WebhookFailures::record(const api::Value& config, const Error& error) {
  // The webhook can choose the message, so its length is limited.
  failures_[failure_key(config)] = {fmt::format("failed its last call, at {}: {:.1000}",
                                                format_time(clock_.wall()), error.message),
                                    clock_.now() + 1h};
}

void WebhookFailures::clear(const api::Value& config) {
  // Once none is left, successful calls do not compute the key.
  failures_.erase_if(
      [now = clock_.now()](const Failure& failure) { return failure.expires <= now; });
  if (!failures_.empty()) failures_.erase(failure_key(config));
}

std::optional<std::string> WebhookFailures::describe(const api::Value& config) {
  const Failure* failure = failures_.empty() ? nullptr : failures_.find(failure_key(config));
  if (failure == nullptr || failure->expires <= clock_.now()) return std::nullopt;
  return failure->text;
}

}  // namespace skiff::apiserver
