// The deleted objects that admission needs for the dry run of an undo (api/undo_trial.hpp).
#pragma once

#include "core.hpp"
#include "keys.hpp"
#include "skiff/api/views/core.hpp"
#include "write/plan.hpp"

namespace skiff::registry {

// Keeps in Core::pinned what the dry run of an undo depends on, while the write lasts.
class TrialObjects {
 public:
  explicit TrialObjects(Core* core) : core_(core) {}
  TrialObjects(const TrialObjects&) = delete;
  TrialObjects& operator=(const TrialObjects&) = delete;
  ~TrialObjects() {
    for (const auto& entry : entries_) core_->pinned.erase(entry);
  }

  Task<void> load(const Write* write, Revision revision) {
    const Target& target = write->target;
    if (write->type != Write::Type::create || target.ns.empty()) co_return;
    std::vector<std::string> wanted(1, keys::of("", "namespaces", "", target.ns));
    if (target.resource->is("", "pods")) {
      const std::string& account = api::corev1::Pod(write->object).spec().service_account_name();
      wanted.push_back(keys::of("", "serviceaccounts", target.ns, account));
    }
    for (const std::string& key : wanted) {
      if (core_->store.get(key)) continue;
      auto reading = core_->store.get_at(key, revision);
      const Result<ItemPtr> item = co_await std::move(reading);
      if (!item) continue;  // admission reports it as missing
      entries_.push_back(core_->pinned.insert(core_->pinned.end(), {key, revision, *item}));
    }
  }

 private:
  Core* core_;
  std::vector<std::list<Core::Pinned>::iterator> entries_;
};

}  // namespace skiff::registry
