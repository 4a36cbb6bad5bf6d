// A server's backups: takes scheduled snapshots, encrypts them, uploads them to S3 and reports
// failures.
#pragma once

#include <memory>
#include <string>

#include "s3_upload.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/program/daemon/scrubber.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/encryption.hpp"
#include "snapshot.hpp"
#include "snapshot_options.hpp"

namespace skiff::backup {

class SnapshotEncryption;

class ServerSnapshots {
 public:
  // Reads the passphrase and S3 settings. Blocks. All arguments must outlive the result.
  static Result<std::unique_ptr<ServerSnapshots>> make(const Feature::ServerContext& server,
                                                       const SnapshotSettings& settings);

  // Takes a snapshot now. With `temporary` (for downloads) it goes to a separate file that the
  // caller must remove; otherwise it joins the retained snapshots.
  Task<Result<store::SnapshotInfo>> take(bool temporary) { return scheduler_.take(temporary); }
  // Returns the retained snapshots and the schedule, as the body of /skiff/v1/snapshots.
  Task<Result<SnapshotReport>> report();
  // Returns the current snapshot and upload errors, for `skiff status`.
  std::vector<std::string> failures() const;
  // Returns what the snapshots do not protect against, for `skiff status`.
  std::vector<std::string> notes() const;

  void start(TaskGroup& group, registry::Registry& registry);
  daemon::ScrubbedFile scrubbed_file();

 private:
  ServerSnapshots(Env env, const daemon::NodeOptions& options, SnapshotSchedulerOptions scheduler,
                  SnapshotScheduler::Save save, store::Store& store);
  void report_result(const char* target, const std::string& failure);
  Task<Result<SnapshotContents>> upload_with_volumes(s3::Bucket* bucket, std::string key);
  Task<void> locate_directory();
  Task<void> clean_up_restore();

  Env env_;
  std::string node_;
  std::string data_dir_;
  std::string directory_;
  bool is_wanted_ = false;  // Feature::ServerScope::only_copy
  bool is_scheduled_ = false;
  bool stays_on_machine_ = false;
  std::shared_ptr<SnapshotEncryption> encryption_;
  SnapshotScheduler scheduler_;
  std::unique_ptr<SnapshotUploader> uploader_;  // null: no bucket
  std::unique_ptr<registry::DirectClient> client_;
  std::unique_ptr<client::EventRecorder> events_;
};

}  // namespace skiff::backup
