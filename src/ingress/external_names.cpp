#include "external_names.hpp"

#include <algorithm>

#include "skiff/base/log.hpp"
#include "skiff/http/addresses.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kMaxNames = 1000, kMaxAddresses = 32;
constexpr Duration kLookupPeriod = 30s, kLookupRetry = 5s;

}  // namespace

std::vector<std::string> ExternalNames::addresses(const std::string& name) {
  if (const auto known = entries_.find(name); known != entries_.end()) {
    return known->second.addresses;
  }
  if (entries_.size() < kMaxNames) {
    entries_[name];
    added_.notify_all();
  } else {
    log::warn("ingress", "too many external backends; not resolving this one",
              {{"name", name}, {"limit", kMaxNames}});
  }
  return {};
}

void ExternalNames::forget_if(const std::function<bool(const std::string&)>& unused) {
  std::erase_if(entries_, [&](const auto& entry) { return unused(entry.first); });
}

Task<void> ExternalNames::run() {
  for (;;) {
    const auto next =
        std::ranges::min_element(entries_, {}, [](const auto& entry) { return entry.second.due; });
    if (next == entries_.end()) {
      co_await added_.wait();
    } else if (const TimePoint due = next->second.due; due > env_.clock->now()) {
      co_await race(added_.wait(), env_.clock->sleep_until(due));
    } else {
      const std::string name = next->first;
      auto look_up = [name] { return http::resolve_addresses(name); };
      auto found = co_await env_.blocking->run(std::move(look_up));
      if (entries_.contains(name)) record(name, std::move(found));
    }
  }
}

// A failed lookup keeps the previous addresses.
void ExternalNames::record(const std::string& name, Result<std::vector<std::string>> found) {
  Entry& entry = entries_.at(name);
  entry.due = env_.clock->now() + (found ? kLookupPeriod : kLookupRetry);
  std::string problem = found ? "" : found.error().message;
  if (found && std::erase_if(*found, std::not_fn(http::is_allowed_destination)) > 0) {
    problem = "loopback and link-local addresses are not allowed";
  }
  if (std::exchange(entry.problem, problem) != problem && !problem.empty()) {
    log::warn("ingress", "failed to resolve an external backend",
              {{"name", name}, {"error", problem}});
  }
  if (!found) return;
  found->resize(std::min(found->size(), kMaxAddresses));
  std::ranges::sort(*found);
  if (std::exchange(entry.addresses, *found) != *found) changed_(name);
}

}  // namespace skiff::ingress
