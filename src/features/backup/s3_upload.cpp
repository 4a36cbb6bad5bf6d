#include "s3_upload.hpp"

#include <algorithm>
#include <set>

#include "skiff/base/backoff.hpp"
#include "skiff/base/created_files.hpp"
#include "snapshot.hpp"

namespace skiff::backup {
namespace {

constexpr Duration kInitialDelay = 1min;
constexpr Duration kMaxDelay = 1h;

// Plans among this server's own snapshots, and lists the uploads before they begin. Blocks.
Result<UploadPlan> plan_own_uploads(const SnapshotUploader::Options& options,
                                    std::vector<std::string> there) {
  SKIFF_TRY(const std::vector<std::string> created, files::read_created(options.created));
  SKIFF_TRY(const std::vector<std::string> uploaded, files::read_created(options.uploaded));
  std::vector<std::string> here = list_snapshots(options.directory);
  std::erase_if(here, [&](const auto& name) { return std::ranges::count(created, name) == 0; });
  std::erase_if(there, [&](const auto& name) { return std::ranges::count(uploaded, name) == 0; });
  UploadPlan plan = plan_uploads(here, there, options.owner, options.keep);
  there.insert(there.end(), plan.send.begin(), plan.send.end());
  if (there != uploaded) SKIFF_CHECK(files::write_created(options.uploaded, there));
  return plan;
}

}  // namespace

UploadPlan plan_uploads(const std::vector<std::string>& here, const std::vector<std::string>& there,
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
  UploadPlan plan;
  std::size_t left = all.size();
  for (const std::string& name : all) {
    const bool stays = left-- <= keep;
    if (stays && !remote.contains(name)) plan.send.push_back(name);
    if (!stays && remote.contains(name)) plan.remove.push_back(name);
  }
  return plan;
}

std::string folder_prefix(const s3::ObjectUrl& place) {
  return place.key.empty() || place.key.ends_with('/') ? place.key : place.key + "/";
}

SnapshotUploader::SnapshotUploader(Env env, s3::Settings settings, Options options,
                                   std::function<void(const std::string& failure)> on_result)
    : env_(env),
      options_(std::move(options)),
      bucket_(env, options_.place.bucket, std::move(settings)),
      on_result_(std::move(on_result)),
      changed_(env.executor) {}

void SnapshotUploader::trigger() {
  due_ = true;
  changed_.notify_all();
}

Task<Result<void>> SnapshotUploader::reconcile() {
  const std::string prefix = folder_prefix(options_.place);
  const std::string directory = options_.directory;
  std::string requested = prefix;
  SKIFF_CO_TRY(const std::vector<s3::Object> objects, co_await bucket_.list(std::move(requested)));
  std::vector<std::string> there;
  for (const s3::Object& o : objects) there.push_back(o.key.substr(prefix.size()));
  auto make_plan = [options = options_, there] { return plan_own_uploads(options, there); };
  SKIFF_CO_TRY(const UploadPlan plan, co_await env_.blocking->run(std::move(make_plan)));
  for (const std::string& name : plan.send) {
    std::string key = prefix + name;
    std::string file = directory + "/" + name;
    SKIFF_CO_CHECK(co_await bucket_.put(std::move(key), std::move(file)));
    last_ = name;
    log::info("backup", "snapshot uploaded", {{"to", options_.place.to_string()}, {"file", name}});
  }
  // Old snapshots are deleted only after the new ones are uploaded.
  for (const std::string& name : plan.remove) {
    std::string key = prefix + name;
    SKIFF_CO_CHECK(co_await bucket_.remove(std::move(key)));
  }
  co_return Result<void>();
}

Task<void> SnapshotUploader::run() {
  Backoff backoff(kInitialDelay, kMaxDelay);
  for (;;) {
    while (!due_) co_await changed_.wait();
    due_ = false;
    const Result<void> done = co_await reconcile();
    failure_ = done ? "" : done.error().message;
    on_result_(failure_);
    if (done) {
      backoff.reset();
      continue;
    }
    log::error("backup", "failed to upload snapshot; retrying", {{"error", done.error()}});
    co_await race(changed_.wait(), env_.clock->sleep_for(backoff.next()));
    due_ = true;
  }
}

api::Value SnapshotUploader::report() const {
  api::Value out = api::Value::object({{"place", options_.place.to_string()}});
  out.set("keep", static_cast<std::int64_t>(options_.keep));
  if (!last_.empty()) out.set("last", last_);
  if (!failure_.empty()) out.set("error", failure_);
  return out;
}

}  // namespace skiff::backup
