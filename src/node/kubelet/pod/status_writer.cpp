#include "pod/status_writer.hpp"

#include "skiff/api/client/conflict.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::kubelet {

using client::resources::kPods;

static std::size_t pod_status_hash(corev1::Pod pod) {
  return std::hash<std::string>()(api::to_json(pod.status().json()));
}

bool covers(const Value& actual, const Value& desired) {
  constexpr const char* kMergeKey = "type";  // of conditions and node addresses
  if (desired.is_object()) {
    if (!actual.is_object()) return desired.empty() && actual.is_null();
    for (const auto& [name, value] : desired.members()) {
      if (!covers(actual[name], value)) return false;
    }
    return true;
  }
  if (desired.is_array()) {
    if (actual.size() != desired.size()) {
      // The conditions may include some that other components own.
      if (desired.empty() || !desired.items()[0].has(kMergeKey))
        return desired.empty() && actual.empty();
    }
    for (std::size_t i = 0; i < desired.size(); ++i) {
      const Value& item = desired.items()[i];
      const Value* match = i < actual.size() ? &actual.items()[i] : nullptr;
      if (item.has(kMergeKey)) {
        match = nullptr;
        for (const Value& s : actual.items()) {
          if (s[kMergeKey] == item[kMergeKey]) match = &s;
        }
      }
      const bool deleted = item["$patch"].as_string() == "delete";
      if (deleted && match == nullptr) continue;
      if (deleted || match == nullptr || !covers(*match, item)) return false;
    }
    return true;
  }
  if (desired.is_null()) return actual.is_null();
  if (actual.is_null()) {
    // Fields that are left out when they hold the zero value.
    return desired == Value(false) || desired == Value(0) || desired == Value("");
  }
  return actual == desired;
}

// Returns true if writing `status` would be a no-op. A cached pod older than our last write proves
// nothing; a newer one may show that another client changed the status. So may one that is
// older again, after a restore.
bool StatusWriter::is_no_op(const PodPtr& pod, const StatusPatch& status) const {
  const auto last = last_.find(pod->uid());
  if (last == last_.end()) return covers(pod->status().json(), status.json());
  const Written& written = last->second;
  const bool same = written.status == status;
  if (written.seen < written.revision) return same;
  return covers(pod->status().json(), status.json()) ||
         (same && written.stored_instead && written.stored_instead == pod_status_hash(*pod));
}

void StatusWriter::set(PodPtr pod, StatusPatch status) {
  const auto& uid = pod->uid();
  if (static_callback_ && is_static_uid(uid)) return static_callback_(*pod, std::move(status));
  if (const auto last = last_.find(uid); last != last_.end())
    last->second.seen = std::max(last->second.seen, client::revision_of(*pod.object()));
  if (is_no_op(pod, status)) {
    pending_.erase(uid);
    return;
  }
  // During an outage, a condition keeps the time at which it changed.
  if (const auto queued = pending_.find(uid); queued != pending_.end()) {
    for (const auto condition : status.edit().conditions().items()) {
      const auto before = api::find_condition(*queued->second.status, condition.view().type());
      if (!before.status().empty() && before.status() == condition.view().status())
        condition.set_last_transition_time(before.last_transition_time());
    }
  }
  pending_[uid] = {std::move(pod), std::move(status)};
  changed_.notify_all();
}

client::Write StatusWriter::patch(corev1::Pod pod, StatusPatch status) {
  client::Write w;
  w.type = client::Write::Type::patch;
  w.patch_type = api::PatchType::strategic;
  w.ref = kPods.at(pod.key()).sub("status");
  // A patch would add new addresses to the old ones, which may be another pod's by now.
  const auto replace = [](auto list) {
    if (list.view().json().is_array()) list.add().json().set("$patch", "replace");
  };
  replace(status.edit().pod_ips());
  replace(status.edit().host_ips());
  const auto object = api::edit<corev1::Pod>(w.object);
  object.metadata().set_uid(pod.uid());
  object.set_status(std::move(status));
  return w;
}

Task<Result<void>> StatusWriter::finish(PodPtr pod, std::optional<StatusPatch> status) {
  if (is_static_uid(pod->uid())) co_return Result<void>();
  // An earlier status must not arrive, or be retried, after the last one.
  while (writing_ != nullptr && writing_->contains(pod->uid())) co_await changed_.wait();
  pending_.erase(pod->uid());
  std::vector<client::Write> writes;
  if (status && !covers(pod->status().json(), status->json()))
    writes.push_back(patch(*pod, std::move(*status)));
  client::Write removal;
  removal.type = client::Write::Type::remove;
  removal.ref = kPods.at(pod->key());
  removal.delete_options.grace_period_seconds = 0;
  removal.delete_options.uid = pod->uid();
  writes.push_back(std::move(removal));
  const std::vector<Result<ObjectPtr>> results = co_await client_.batch(std::move(writes));
  // If finalizers keep the pod, its status still matters. `invalid`: another pod has its name.
  for (const Result<ObjectPtr>& result : results) {
    if (result) continue;
    const Code code = result.error().code;
    if (code != Code::not_found && code != Code::conflict && code != Code::invalid) {
      co_return result.error();
    }
  }
  co_return Result<void>();
}

void StatusWriter::forget(const std::string& uid) {
  pending_.erase(uid);
  last_.erase(uid);
}

Task<std::map<std::string, StatusWriter::Pending>> StatusWriter::take_batch() {
  for (;;) {
    while (pending_.empty()) co_await changed_.wait();
    co_await yield();  // workers that are ready in this iteration join the batch
    if (env_.clock->now() >= retry_at_) failed_.clear();
    std::map<std::string, Pending> batch = std::exchange(pending_, {});
    for (const std::string& uid : failed_) pending_.insert(batch.extract(uid));
    if (!batch.empty()) co_return batch;
    if (!pending_.empty()) co_await race(wait_for_new_pod(), env_.clock->sleep_until(retry_at_));
  }
}

Task<void> StatusWriter::wait_for_new_pod() {
  const auto has_failed = [this](const auto& entry) { return failed_.contains(entry.first); };
  while (std::ranges::all_of(pending_, has_failed)) co_await changed_.wait();
}

Task<void> StatusWriter::run() {
  for (std::string last_failure;;) {
    const std::map<std::string, Pending> batch = co_await take_batch();
    // Entries that forget() removes during the write must not be added back.
    for (const auto& [uid, p] : batch) last_.try_emplace(uid);
    std::vector<client::Write> writes;
    writes.reserve(batch.size());
    for (const auto& [uid, p] : batch) writes.push_back(patch(*p.pod, p.status));
    std::vector<Result<ObjectPtr>> results;
    {
      writing_ = &batch;
      const ScopeExit done([this] {
        writing_ = nullptr;
        changed_.notify_all();
      });
      results = co_await client_.batch(std::move(writes));
    }
    std::size_t i = 0;
    for (const auto& [uid, p] : batch) {
      const Result<ObjectPtr>& result = results[i++];
      if (result) {
        const auto last = last_.find(uid);
        if (last == last_.end()) continue;
        last->second.status = p.status;
        last->second.revision = client::revision_of(**result);
        const PodPtr stored(*result);
        last->second.stored_instead = covers(stored->status().json(), p.status.json())
                                          ? std::nullopt
                                          : std::optional(pod_status_hash(*stored));
      } else if (result.error().code != Code::not_found && !client::is_conflict(result.error())) {
        // An outage may last for weeks, so a repeated error is logged once.
        if (last_failure != result.error().message) {
          log::warn("kubelet", "failed to update pod status; retrying",
                    {{"pod", p.pod->key().to_string()}, {"error", result.error()}});
        }
        last_failure = result.error().message;
        // One that is too large would be refused again. The pod's next sync queues another.
        // So would that of a removed pod whose name a pod on another node has taken.
        const Code code = result.error().code;
        const bool is_replaced = code == Code::forbidden && !last_.contains(uid);
        if (code != Code::too_large && !is_replaced) pending_.try_emplace(uid, p);
        if (failed_.empty()) retry_at_ = env_.clock->now() + 1s;
        failed_.insert(uid);
      }
    }
    if (failed_.empty()) last_failure.clear();
  }
}

}  // namespace skiff::kubelet
