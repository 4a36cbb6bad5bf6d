// Uploads encrypted snapshots to S3. Each attempt compares the bucket with the local snapshots, and
// so makes up for earlier failures.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "s3/bucket.hpp"
#include "snapshot_names.hpp"
#include "snapshot_report.hpp"

namespace skiff::backup {

struct UploadPlan {
  std::vector<std::string> send;    // local files to upload, oldest first
  std::vector<std::string> remove;  // objects to delete
};
// Plans to have the newest `keep` verified snapshots in the bucket, and none that is older. Ignores
// other owners' snapshots and other files. Calls `is_verified` at most once for each name.
UploadPlan plan_uploads(const std::vector<std::string>& local_names,
                        const std::vector<std::string>& remote_names, const std::string& owner,
                        std::size_t keep,
                        const std::function<bool(const std::string& name)>& is_verified);

// Returns a folder's key prefix: "" or "FOLDER/".
std::string folder_prefix(const s3::ObjectUrl& location);

class SnapshotUploader {
 public:
  struct Options {
    s3::ObjectUrl location;  // its key is the folder
    std::string directory;
    // Files that list what this server created in the directory and in the bucket
    // (created_files.hpp). Nothing else is uploaded or deleted.
    std::string created;
    std::string uploaded;
    std::string owner;
    std::size_t keep = 5;
    std::function<Result<void>(const std::string& path)> recheck;  // as the scheduler's
    // If set, the bucket gets no local snapshots. Whenever one is newer than those in the bucket,
    // this takes another, with the volumes, and streams it to `key`.
    std::function<Task<Result<SnapshotContents>>(s3::Bucket* bucket, std::string key)> send_new;
    std::function<store::Revision()> revision;  // the current one, for the name of such a snapshot
  };
  // `on_result` receives each attempt's error, or "" on success. A snapshot that has failed to
  // include a volume is not retried, but has an error.
  SnapshotUploader(Env env, s3::Settings settings, Options options,
                   std::function<void(const std::string& failure)> on_result);

  // Syncs immediately, after each trigger(), and with a delay after a failure. Runs until
  // cancelled.
  Task<void> run();
  void trigger();
  UploadReport report() const;
  const std::string& failure() const noexcept { return failure_; }  // last error, or ""

 private:
  Task<Result<void>> reconcile();
  // Adds it to `remote_names`.
  Task<Result<void>> send_new_if_due(std::vector<std::string>* remote_names);
  void report_upload(const std::string& name);

  Env env_;
  Options options_;
  s3::Bucket bucket_;
  std::function<void(const std::string&)> on_result_;
  Signal changed_;
  bool due_ = true;
  std::string lacking_;  // what the last snapshot with volumes has failed to include
  std::string failure_;
  std::string last_uploaded_;  // the newest uploaded snapshot
};

}  // namespace skiff::backup
