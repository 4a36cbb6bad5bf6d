// Uploads encrypted snapshots to S3. Each attempt compares the bucket with the local snapshots, and
// so makes up for earlier failures.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/s3/bucket.hpp"

namespace skiff::app {

struct CopyPlan {
  std::vector<std::string> send;    // names of files here, oldest first
  std::vector<std::string> remove;  // names there
};
// The newest `keep` of all names stay or come. Names of other owners, and what is no snapshot, are
// left alone. Pure.
CopyPlan plan_copies(const std::vector<std::string>& here, const std::vector<std::string>& there,
                     const std::string& owner, std::size_t keep);

// Where in a bucket the files of a folder are: "" or "FOLDER/".
std::string folder_prefix(const s3::Place& place);

class SnapshotCopies {
 public:
  struct Options {
    s3::Place place;  // its key is the folder
    std::string directory;
    std::string owner;
    std::size_t keep = 5;
  };
  // `told` hears after each attempt what went wrong, "" for nothing.
  SnapshotCopies(Env env, s3::Settings settings, Options options,
                 std::function<void(const std::string& trouble)> told);

  // Until cancelled: at once, after each kick(), and again after a while when something failed.
  Task<void> run();
  void kick();
  api::Value report() const;
  const std::string& trouble() const noexcept { return trouble_; }  // of the last attempt; or ""

 private:
  Task<Result<void>> bring_up_to_date();
  Task<void> pause(Duration most);

  Env env_;
  Options options_;
  s3::Bucket bucket_;
  std::function<void(const std::string&)> told_;
  Signal changed_;
  bool due_ = true;
  std::string trouble_;
  std::string last_;  // the newest that is there
};

}  // namespace skiff::app
