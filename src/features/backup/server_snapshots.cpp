#include "server_snapshots.hpp"

#include <sys/vfs.h>

#include <filesystem>

#include "encrypted_snapshot.hpp"
#include "restored_data.hpp"
#include "s3_streams.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/storage/store/read_limit.hpp"
#include "snapshot_encryption.hpp"

namespace skiff::backup {
namespace {

constexpr const char* kLocal = "directory";
constexpr const char* kRemote = "s3";

// Whether the directory, or the nearest one above it that exists, is known not to be on a network
// file system. Blocks.
bool is_on_own_disk(std::filesystem::path directory) {
  // From statfs(2): NFS, SMB, CIFS, SMB2, Ceph, 9P, AFS, and FUSE, which may be anything.
  constexpr std::uint32_t kRemoteTypes[] = {0x6969,     0x517B,     0xFF534D42, 0xFE534D42,
                                            0x00C36400, 0x01021997, 0x5346414F, 0x65735546};
  struct statfs disk {};
  while (::statfs(directory.c_str(), &disk) != 0) {
    if (errno != ENOENT || !directory.has_relative_path()) return false;
    directory = directory.parent_path();
  }
  return std::ranges::count(kRemoteTypes, static_cast<std::uint32_t>(disk.f_type)) == 0;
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
  o.min_free_percent = kMinFreePercent;
}

SnapshotSchedulerOptions snapshot_scheduler_options(const Feature::ServerContext& server,
                                                    const SnapshotSettings& settings,
                                                    std::shared_ptr<SnapshotEncryption> files) {
  const daemon::NodeOptions& options = server.options;
  const membership::Encryption& encryption = server.encryption;
  SnapshotSchedulerOptions o;
  o.directory = settings.directory_for(options.data_dir);
  o.created = options.data_dir + "/created-snapshots";
  o.encryptor = encryption.encryptor();
  o.every = settings.interval.value_or(0s);
  o.keep = static_cast<std::size_t>(settings.retention);
  o.recheck = std::bind_front(&SnapshotEncryption::recheck, files);
  o.local_keys = std::bind_front(stored_keys, options.data_dir, encryption);
  if (settings.targets.passphrase_file.empty()) return o;
  o.owner = snapshot_owner(options.node_name, server.identity.permanent_id);
  o.has_volumes = settings.volumes;
  o.encrypt = std::bind_front(settings.volumes && settings.targets.s3_url.empty()
                                  ? &SnapshotEncryption::write_file_with_volumes
                                  : &SnapshotEncryption::write_file,
                              files);
  return o;
}

}  // namespace

ServerSnapshots::ServerSnapshots(Env env, const daemon::NodeOptions& options,
                                 SnapshotSchedulerOptions scheduler, SnapshotScheduler::Save save,
                                 store::Store& store)
    : env_(env),
      node_(options.node_name),
      data_dir_(options.data_dir),
      directory_(scheduler.directory),
      is_scheduled_(scheduler.every > 0s),
      scheduler_(env, std::move(scheduler), std::move(save),
                 [&store] { return store.revision(); }) {}

Result<std::unique_ptr<ServerSnapshots>> ServerSnapshots::make(const Feature::ServerContext& server,
                                                               const SnapshotSettings& settings) {
  const Env env = server.env;
  const daemon::NodeOptions& options = server.options;
  store::Store& store = server.registry.store();
  const auto encryption =
      std::make_shared<SnapshotEncryption>(server, settings.targets.passphrase_file);
  SnapshotSchedulerOptions scheduler = snapshot_scheduler_options(server, settings, encryption);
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
  out->encryption_ = encryption;
  out->is_wanted_ = server.scope.only_copy;
  const SnapshotTargets& targets = settings.targets;
  if (!targets.s3_url.empty()) {
    if (settings.volumes)
      upload.send_new = std::bind_front(&ServerSnapshots::upload_with_volumes, self);
    upload.revision = [&store] { return store.revision(); };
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
  group.spawn("end of snapshots", encryption_->interrupt_when_cancelled());
  group.spawn("interrupted restore", clean_up_restore());
  group.spawn("snapshots", scheduler_.run());
  if (uploader_) group.spawn("copies of snapshots", uploader_->run());
  if (!uploader_ && is_wanted_) group.spawn("snapshot directory", locate_directory());
}

// The disk of the volumes may hang.
Task<void> ServerSnapshots::clean_up_restore() {
  IsolatedCalls calls(env_);
  const auto clean_up = [data_dir = data_dir_]() -> Result<void> {
    remove_staged_data(data_dir);
    return {};
  };
  (void)co_await calls.run("clean up", IsolatedCalls::kNoLimit, clean_up);
}

// A network file system may be mounted late, or be gone.
Task<void> ServerSnapshots::locate_directory() {
  IsolatedCalls calls(env_);
  const auto locate = [directory = directory_]() -> Result<bool> {
    return is_on_own_disk(directory);
  };
  for (;;) {
    const Result<bool> is_local = co_await calls.run("locate", 1min, locate);
    stays_on_machine_ = is_local && *is_local;
    co_await env_.clock->sleep_for(10min);
  }
}

Task<Result<SnapshotContents>> ServerSnapshots::upload_with_volumes(s3::Bucket* bucket,
                                                                    std::string key) {
  SKIFF_CO_TRY(const store::SnapshotInfo state, co_await scheduler_.take_current());
  const ScopeExit remove(
      [&] { env_.blocking->post([path = state.path] { ::unlink(path.c_str()); }); });
  std::optional<Error> failure;
  SnapshotEncryption::Contents contents;
  const auto write = [&](const ByteSink& sink) -> Result<void> {
    SKIFF_TRY(contents, encryption_->stream_with_volumes(state.path, failure, sink));
    return {};
  };
  const Result<void> uploaded = co_await upload_stream(bucket, key, write);
  if (uploaded) co_return std::move(*contents);
  // The next attempt may succeed whole. And a lost reply must not get a complete object replaced.
  constexpr Code kPassing[] = {Code::canceled, Code::unavailable, Code::timeout, Code::not_found};
  if (std::ranges::count(kPassing, uploaded.error().code) > 0) co_return uploaded.error();
  failure = uploaded.error();  // the bucket may have room for the objects
  SKIFF_CO_CHECK(co_await upload_stream(bucket, key, write));
  co_return std::move(*contents);
}

std::vector<std::string> ServerSnapshots::notes() const {
  std::vector<std::string> out = encryption_->volume_notes();
  for (std::string& problem : out) problem = fmt::format("server {}: {}", node_, problem);
  if (is_wanted_ && !is_scheduled_) {
    out.push_back(fmt::format("server {} takes no snapshots; see --snapshot-schedule", node_));
  } else if (stays_on_machine_) {
    out.push_back(fmt::format(
        "no snapshot leaves the machine of server {}; to survive its loss, see --snapshot-s3 and "
        "--snapshot-volumes",
        node_));
  }
  return out;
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
