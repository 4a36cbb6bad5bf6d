// A server's backups: takes scheduled snapshots, encrypts them, uploads them to S3 and reports
// failures.
#pragma once

#include <memory>
#include <string>

#include "backup/s3_upload.hpp"
#include "backup/snapshot.hpp"
#include "cluster/certificates.hpp"
#include "cluster/encryption.hpp"
#include "skiff/client/reconcile.hpp"
#include "skiff/registry/direct_client.hpp"

namespace skiff::app {

class ServerSnapshots final : public apiserver::Backups {
 public:
  // Reads the passphrase and S3 settings. Blocks. All arguments must outlive the result.
  static Result<std::unique_ptr<ServerSnapshots>> make(Env env, const ServerOptions& options,
                                                       const Identity& identity,
                                                       const Encryption& encryption,
                                                       store::Store& store);

  Task<Result<store::SnapshotInfo>> take(bool temporary) override {
    return snapshotter_.take(temporary);
  }
  Task<Result<api::Value>> report() override;
  // Returns the current snapshot and upload errors, for `skiff status`.
  std::vector<std::string> failures() const;

  void start(TaskGroup& group, registry::Registry& registry);

 private:
  ServerSnapshots(Env env, const ServerOptions& options, SnapshotSchedulerOptions snapshotter,
                  SnapshotScheduler::Save save, store::Store& store);
  void notify(const char* place, const std::string& failure);

  Env env_;
  std::string node_;
  SnapshotScheduler snapshotter_;
  std::unique_ptr<SnapshotUploader> copies_;  // null: no bucket
  std::unique_ptr<registry::DirectClient> client_;
  std::unique_ptr<client::EventRecorder> events_;
};

}  // namespace skiff::app
