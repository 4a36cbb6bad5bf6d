#include "s3_upload.hpp"

#include <algorithm>
#include <set>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/created_files.hpp"
#include "skiff/lib/base/text.hpp"
#include "snapshot.hpp"
#include "volume_retention.hpp"

namespace skiff::backup {
namespace {

constexpr Duration kInitialDelay = 1min;
constexpr Duration kMaxDelay = 1h;
// The list of uploads has a second entry with this suffix for each verified one. Release 0.1.0
// uploaded snapshots without checking their keys.
constexpr const char* kVerifiedSuffix = ".verified";

// The time of the newest of `names` that the file `list` has. Blocks.
Result<std::optional<WallTime>> newest_listed(const std::vector<std::string>& names,
                                              const std::string& list) {
  SKIFF_TRY(const std::vector<std::string> listed, files::read_created(list));
  std::optional<WallTime> newest;
  for (const std::string& name : names) {
    const auto parsed = SnapshotName::parse(name);
    if (parsed && contains(listed, name) && parsed->time > newest) newest = parsed->time;
  }
  return newest;
}

// Blocks.
Result<void> add_to_list(const std::string& list, const std::vector<std::string>& names) {
  SKIFF_TRY(std::vector<std::string> all, files::read_created(list));
  all.insert(all.end(), names.begin(), names.end());
  return files::write_created(list, all);
}

// Plans among this server's own snapshots, and records the uploads before they begin. Blocks.
Result<UploadPlan> plan_own_uploads(const SnapshotUploader::Options& options,
                                    std::vector<std::string> remote_names) {
  SKIFF_TRY(const std::vector<std::string> created, files::read_created(options.created));
  SKIFF_TRY(const std::vector<std::string> uploaded, files::read_created(options.uploaded));
  std::vector<std::string> local_names = list_snapshots(options.directory);
  std::erase_if(local_names,
                [&](const auto& name) { return options.send_new || !contains(created, name); });
  std::erase_if(remote_names,
                [&](const auto& name) { return std::ranges::count(uploaded, name) == 0; });
  std::vector<std::string> marks;
  std::string newest_verified;
  Result<void> newest;  // an upload that lacks the newest snapshot has failed
  const auto is_verified = [&](const std::string& name) {
    if (!contains(remote_names, name) || !contains(uploaded, name + kVerifiedSuffix)) {
      if (!contains(local_names, name)) return false;
      if (const Result<void> usable = options.recheck(options.directory + "/" + name); !usable) {
        log::warn("backup", "not uploading a snapshot", {{"error", usable.error()}});
        if (name == local_names.back()) newest = usable;
        return false;
      }
    }
    marks.push_back(name + kVerifiedSuffix);
    newest_verified = std::max(newest_verified, name);
    return true;
  };
  UploadPlan plan =
      plan_uploads(local_names, remote_names, options.owner, options.keep, is_verified);
  SKIFF_CHECK(newest);
  keep_volume_marks(uploaded, remote_names);
  const auto last_copies = last_volume_copies(remote_names, newest_verified, options.keep,
                                              [](const std::string&) { return true; });
  std::erase_if(plan.remove, [&](const std::string& name) { return last_copies.contains(name); });
  remote_names.insert(remote_names.end(), plan.send.begin(), plan.send.end());
  remote_names.insert(remote_names.end(), marks.begin(), marks.end());
  if (remote_names != uploaded) SKIFF_CHECK(files::write_created(options.uploaded, remote_names));
  return plan;
}

}  // namespace

UploadPlan plan_uploads(const std::vector<std::string>& local_names,
                        const std::vector<std::string>& remote_names, const std::string& owner,
                        std::size_t keep,
                        const std::function<bool(const std::string& name)>& is_verified) {
  const auto own = [&](const std::vector<std::string>& names) {
    std::set<std::string> out;
    for (const std::string& name : names) {
      const auto parsed = SnapshotName::parse(name);
      if (parsed && parsed->owner == owner) out.insert(name);
    }
    return out;
  };
  const std::set<std::string> local = own(local_names);
  const std::set<std::string> remote = own(remote_names);
  std::set<std::string> all = remote;
  all.insert(local.begin(), local.end());
  UploadPlan plan;
  std::size_t verified = 0;
  for (auto name = all.rbegin(); name != all.rend(); ++name) {
    if (verified == keep) {
      if (remote.contains(*name)) plan.remove.insert(plan.remove.begin(), *name);
    } else if (is_verified(*name)) {
      ++verified;
      if (!remote.contains(*name)) plan.send.insert(plan.send.begin(), *name);
    }
  }
  return plan;
}

std::string folder_prefix(const s3::ObjectUrl& location) {
  return location.key.empty() || location.key.ends_with('/') ? location.key : location.key + "/";
}

SnapshotUploader::SnapshotUploader(Env env, s3::Settings settings, Options options,
                                   std::function<void(const std::string& failure)> on_result)
    : env_(env),
      options_(std::move(options)),
      bucket_(env, options_.location.bucket, std::move(settings)),
      on_result_(std::move(on_result)),
      changed_(env.executor) {}

void SnapshotUploader::trigger() {
  due_ = true;
  changed_.notify_all();
}

void SnapshotUploader::report_upload(const std::string& name) {
  last_uploaded_ = name;
  log::info("backup", "snapshot uploaded", {{"to", options_.location.to_string()}, {"file", name}});
}

Task<Result<void>> SnapshotUploader::send_new_if_due(std::vector<std::string>* remote_names) {
  SnapshotName next{{}, options_.revision(), options_.owner};
  const auto prepare = [&]() -> Result<bool> {
    SKIFF_TRY(const auto local,
              newest_listed(list_snapshots(options_.directory), options_.created));
    SKIFF_TRY(const auto remote, newest_listed(*remote_names, options_.uploaded));
    if (local <= remote) return false;
    next.time = *local;
    SKIFF_CHECK(add_to_list(options_.uploaded, {next.to_string()}));
    return true;
  };
  SKIFF_CO_TRY(const bool is_due, co_await env_.blocking->run(prepare));
  if (!is_due) co_return Result<void>();
  const std::string name = next.to_string();
  SKIFF_CO_TRY(const SnapshotContents contents,
               co_await options_.send_new(&bucket_, folder_prefix(options_.location) + name));
  lacking_ = join(contents.failures(), "; ");
  // It was verified while it was written, but displaces no other until its volumes are recorded.
  std::vector<std::string> marks = volume_marks(name, contents);
  marks.push_back(name + kVerifiedSuffix);
  SKIFF_CO_CHECK(
      co_await env_.blocking->run([&] { return add_to_list(options_.uploaded, marks); }));
  remote_names->push_back(name);
  report_upload(name);
  co_return Result<void>();
}

Task<Result<void>> SnapshotUploader::reconcile() {
  const std::string prefix = folder_prefix(options_.location);
  SKIFF_CO_TRY(const std::vector<s3::Object> objects, co_await bucket_.list(prefix));
  std::vector<std::string> remote_names;
  for (const s3::Object& o : objects) remote_names.push_back(o.key.substr(prefix.size()));
  if (options_.send_new) SKIFF_CO_CHECK(co_await send_new_if_due(&remote_names));
  const auto make_plan = [&] { return plan_own_uploads(options_, remote_names); };
  SKIFF_CO_TRY(const UploadPlan plan, co_await env_.blocking->run(make_plan));
  for (const std::string& name : plan.send) {
    SKIFF_CO_CHECK(co_await bucket_.put(prefix + name, options_.directory + "/" + name));
    report_upload(name);
  }
  // Old snapshots are deleted only after the new ones are uploaded.
  for (const std::string& name : plan.remove) {
    SKIFF_CO_CHECK(co_await bucket_.remove(prefix + name));
  }
  co_return Result<void>();
}

Task<void> SnapshotUploader::run() {
  Backoff backoff(kInitialDelay, kMaxDelay);
  for (;;) {
    while (!due_) co_await changed_.wait();
    due_ = false;
    const Result<void> done = co_await reconcile();
    failure_ = done ? lacking_ : done.error().message;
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

UploadReport SnapshotUploader::report() const {
  return {options_.location.to_string(), options_.keep, last_uploaded_, failure_};
}

}  // namespace skiff::backup
