#include "server_snapshots.hpp"

#include "encrypted_snapshot.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/storage/store/read_limit.hpp"

namespace skiff::backup {
namespace {

constexpr const char* kLocal = "directory";
constexpr const char* kRemote = "s3";

// The state in an encrypted snapshot was verified when it was written, and the encryption detects
// later damage, so it is not loaded into memory again.
Result<void> recheck_snapshot(const std::string& passphrase_file,
                              const store::EncryptorPtr& encryptor, const std::string& path) {
  if (!path.ends_with(kEncryptedSuffix)) {
    SKIFF_CHECK(verify_snapshot(path, encryptor));
    return {};
  }
  if (passphrase_file.empty()) return bad_request(path + " needs a passphrase");
  SKIFF_TRY(const Passphrase passphrase, read_passphrase(passphrase_file, false));
  SKIFF_CHECK(check_encrypted(path, passphrase));
  return {};
}

LocalKeys stored_keys(const std::string& data_dir, const membership::Encryption& encryption) {
  using membership::Encryption;
  // The user's keys may come from a command or a pipe, which a listing must not read.
  if (encryption.source() != Encryption::Source::generated)
    return {encryption.encryptor(), true, check_local_keys(data_dir)};
  const auto roots = encryption.read_root_keys();
  if (!roots) return {encryption.encryptor(), false, roots.error()};
  return {Encryption::decryptor(*roots, encryption.origin()), false, check_local_keys(data_dir)};
}

// Renewed Leases and new Events are no reason to write a snapshot.
Task<Changes> find_changes(store::Store* store, store::Revision after) {
  constexpr std::size_t kRecordsPerRead = 100;
  const std::vector<store::Range> expendable = membership::expendable_keys();
  for (const store::Revision until = store->revision(); after < until;) {
    const std::size_t limit = store::log_read_limit(kRecordsPerRead);
    const auto records = co_await store->history({}, after, until, limit);
    if (!records) co_return Changes::unknown;
    if (records->empty()) break;
    for (const store::Record& record : *records) {
      const auto has = [&](const store::Range& keys) { return keys.contains(record.item->key); };
      if (std::ranges::none_of(expendable, has)) co_return Changes::some;
    }
    after = records->back().item->modified;
  }
  co_return Changes::none;
}

// Nobody has planned for these snapshots, so they must not fill the disk. Pods are evicted at 5%.
void use_default_schedule(SnapshotSchedulerOptions& o) {
  o.every = kDefaultSnapshotInterval;
  o.first_intervals = {1min, 15min, 2h};
  o.max_bytes = 512U << 20U;
  o.max_disk_percent = 5;
  o.min_free_percent = 6;
}

SnapshotSchedulerOptions snapshot_scheduler_options(Env env, const daemon::NodeOptions& options,
                                                    const SnapshotSettings& settings,
                                                    const membership::Identity& identity,
                                                    const membership::Encryption& encryption) {
  SnapshotSchedulerOptions o;
  o.directory = settings.directory_for(options.data_dir);
  o.created = options.data_dir + "/created-snapshots";
  o.encryptor = encryption.encryptor();
  o.every = settings.interval.value_or(0s);
  o.keep = static_cast<std::size_t>(settings.retention);
  const std::string& file = settings.targets.passphrase_file;
  o.recheck = std::bind_front(recheck_snapshot, file, o.encryptor);
  o.local_keys = std::bind_front(stored_keys, options.data_dir, encryption);
  if (file.empty()) return o;
  o.owner = snapshot_owner(options.node_name, identity.permanent_id);
  const ClusterKeys keys{identity.cluster_pki->contents, options.data_dir + "/pki", "",
                         options.shared_settings()};
  // The file is read each time: a new passphrase counts from the next snapshot on.
  o.encrypt = [env, file, keys, &encryption](const std::string& snapshot,
                                             const std::string& encrypted) -> Result<void> {
    SKIFF_TRY(const Passphrase passphrase, read_passphrase(file, true));
    ClusterKeys current_keys = keys;
    current_keys.encryption = encryption.keys_for_snapshot();
    return encrypt_snapshot(*env.random, passphrase.text, current_keys, snapshot, encrypted);
  };
  return o;
}

}  // namespace

ServerSnapshots::ServerSnapshots(Env env, const daemon::NodeOptions& options,
                                 SnapshotSchedulerOptions scheduler, SnapshotScheduler::Save save,
                                 store::Store& store)
    : env_(env),
      node_(options.node_name),
      scheduler_(env, std::move(scheduler), std::move(save),
                 [&store] { return store.revision(); }) {}

Result<std::unique_ptr<ServerSnapshots>> ServerSnapshots::make(const Feature::ServerContext& server,
                                                               const SnapshotSettings& settings) {
  const Env env = server.env;
  const daemon::NodeOptions& options = server.options;
  store::Store& store = server.registry.store();
  SnapshotSchedulerOptions scheduler =
      snapshot_scheduler_options(env, options, settings, server.identity, server.encryption);
  const store::SnapshotOptions save_options{server.identity.permanent_id, scheduler.encryptor};
  auto save = [env, &store, save_options](std::string path, unsigned min_free_percent) {
    store::SnapshotOptions how = save_options;
    how.min_free_percent = min_free_percent;
    return store::save_snapshot(env, store, std::move(path), std::move(how));
  };
  if (!settings.interval && server.scope.only_copy) use_default_schedule(scheduler);
  scheduler.changes = std::bind_front(find_changes, &store);
  scheduler.barrier = [&store] { return store.barrier(); };
  SnapshotUploader::Options upload;
  upload.directory = scheduler.directory;
  upload.created = scheduler.created;
  upload.uploaded = options.data_dir + "/uploaded-snapshots";
  upload.owner = scheduler.owner;
  upload.recheck = scheduler.recheck;
  std::unique_ptr<ServerSnapshots> out(
      new ServerSnapshots(env, options, std::move(scheduler), std::move(save), store));
  ServerSnapshots* self = out.get();
  const SnapshotTargets& targets = settings.targets;
  if (!targets.s3_url.empty()) {
    SKIFF_TRY(upload.location, s3::ObjectUrl::parse(targets.s3_url));
    upload.keep = static_cast<std::size_t>(targets.s3_retention > 0 ? targets.s3_retention
                                                                    : settings.retention);
    s3::Settings s3_settings = targets.s3;
    SKIFF_CHECK(s3_settings.complete(s3::process_environment()));
    out->uploader_ = std::make_unique<SnapshotUploader>(
        env, std::move(s3_settings), std::move(upload),
        [self](const std::string& failure) { self->report_result(kRemote, failure); });
  }
  out->scheduler_.on_result = [self](const std::string& failure) {
    self->report_result(kLocal, failure);
    if (failure.empty() && self->uploader_) self->uploader_->trigger();
  };
  return out;
}

void ServerSnapshots::start(TaskGroup& group, registry::Registry& registry) {
  client_ =
      std::make_unique<registry::DirectClient>(registry, registry::master_user("skiff:snapshots"));
  events_ = std::make_unique<client::EventRecorder>(env_, *client_, "snapshots", node_);
  events_->start(group);
  group.spawn("snapshots", scheduler_.run());
  if (uploader_) group.spawn("copies of snapshots", uploader_->run());
}

daemon::ScrubbedFile ServerSnapshots::scrubbed_file() {
  return {.name = "snapshots",
          .check = [this](daemon::CheckScope) { return scheduler_.check(); },
          .is_damaged = [this] { return scheduler_.has_damaged(); },
          .repair = [this] { return scheduler_.replace_damaged(); }};
}

void ServerSnapshots::report_result(const char* target, const std::string& failure) {
  if (failure.empty()) {
    const auto since = env_.clock->wall().time_since_epoch();
    env_.metrics
        ->gauge("skiff_snapshot_last_success_timestamp_seconds",
                "Unix time of the last successful snapshot save or upload.", {"place"}, {target})
        .set(std::chrono::duration<double>(since).count());
    return;
  }
  env_.metrics
      ->counter("skiff_snapshot_failures_total", "Number of failed snapshot saves and uploads.",
                {"place"}, {target})
      .add();
  if (!events_) return;
  api::Document<api::corev1::Node> node;
  node.edit().metadata().set_name(node_).set_uid(node_);
  events_->event(*node, "Warning", "SnapshotFailed", failure);
}

std::vector<std::string> ServerSnapshots::failures() const {
  std::vector<std::string> out;
  if (!scheduler_.failure().empty())
    out.push_back("failed to save snapshot: " + scheduler_.failure());
  if (uploader_ && !uploader_->failure().empty()) {
    out.push_back("failed to upload snapshot: " + uploader_->failure());
  }
  return out;
}

Task<Result<SnapshotReport>> ServerSnapshots::report() {
  SKIFF_CO_TRY(SnapshotReport doc, co_await scheduler_.report());
  if (uploader_) doc.copies = uploader_->report();
  co_return doc;
}

}  // namespace skiff::backup
