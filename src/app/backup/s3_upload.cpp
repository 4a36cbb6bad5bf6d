#include "backup/s3_upload.hpp"

#include <algorithm>
#include <set>

#include "backup/snapshot.hpp"

namespace skiff::app {
namespace {

constexpr Duration kFirstPause = 1min;
constexpr Duration kLongestPause = 1h;

}  // namespace

CopyPlan plan_copies(const std::vector<std::string>& here, const std::vector<std::string>& there,
                     const std::string& owner, std::size_t keep) {
  const auto own = [&](const std::vector<std::string>& names) {
    std::set<std::string> out;
    for (const std::string& name : names) {
      const auto parsed = SnapshotName::parse(name);
      if (parsed && parsed->owner == owner) out.insert(name);
    }
    return out;
  };
  const std::set<std::string> local = own(here);
  const std::set<std::string> remote = own(there);
  std::set<std::string> all = remote;
  all.insert(local.begin(), local.end());
  CopyPlan plan;
  std::size_t left = all.size();
  for (const std::string& name : all) {
    const bool stays = left-- <= keep;
    if (stays && !remote.contains(name)) plan.send.push_back(name);
    if (!stays && remote.contains(name)) plan.remove.push_back(name);
  }
  return plan;
}

std::string folder_prefix(const s3::Place& place) {
  return place.key.empty() || place.key.ends_with('/') ? place.key : place.key + "/";
}

SnapshotCopies::SnapshotCopies(Env env, s3::Settings settings, Options options,
                               std::function<void(const std::string& trouble)> told)
    : env_(env),
      options_(std::move(options)),
      bucket_(env, options_.place.bucket, std::move(settings)),
      told_(std::move(told)),
      changed_(env.executor) {}

void SnapshotCopies::kick() {
  due_ = true;
  changed_.notify_all();
}

Task<void> SnapshotCopies::pause(Duration most) { co_await env_.clock->sleep_for(most); }

Task<Result<void>> SnapshotCopies::bring_up_to_date() {
  const std::string prefix = folder_prefix(options_.place);
  const std::string directory = options_.directory;
  const std::function<std::vector<std::string>()> look = [directory] {
    return kept_snapshots(directory);
  };
  const std::vector<std::string> here = co_await env_.blocking->run(look);
  std::string asked = prefix;
  SKIFF_CO_TRY(const std::vector<s3::Object> objects, co_await bucket_.list(std::move(asked)));
  std::vector<std::string> there;
  for (const s3::Object& o : objects) there.push_back(o.key.substr(prefix.size()));
  const CopyPlan plan = plan_copies(here, there, options_.owner, options_.keep);
  for (const std::string& name : plan.send) {
    std::string key = prefix + name;
    std::string file = directory + "/" + name;
    SKIFF_CO_CHECK(co_await bucket_.put(std::move(key), std::move(file)));
    last_ = name;
    log::info("app", "snapshot uploaded", {{"to", options_.place.to_string()}, {"file", name}});
  }
  // Old ones go only now that the new ones are there.
  for (const std::string& name : plan.remove) {
    std::string key = prefix + name;
    SKIFF_CO_CHECK(co_await bucket_.remove(std::move(key)));
  }
  co_return Result<void>();
}

Task<void> SnapshotCopies::run() {
  Duration wait = kFirstPause;
  for (;;) {
    while (!due_) co_await changed_.wait();
    due_ = false;
    const Result<void> done = co_await bring_up_to_date();
    trouble_ = done ? "" : done.error().message;
    told_(trouble_);
    if (done) {
      wait = kFirstPause;
      continue;
    }
    log::error("app", "failed to upload snapshot; retrying", {{"error", done.error()}});
    co_await race(changed_.wait(), pause(wait));
    wait = std::min(2 * wait, kLongestPause);
    due_ = true;
  }
}

api::Value SnapshotCopies::report() const {
  api::Value out = api::Value::object({{"place", options_.place.to_string()}});
  out.set("keep", static_cast<std::int64_t>(options_.keep));
  if (!last_.empty()) out.set("last", last_);
  if (!trouble_.empty()) out.set("trouble", trouble_);
  return out;
}

}  // namespace skiff::app
