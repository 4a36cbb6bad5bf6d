// Where audit events go: a file that is put aside when it is full, or standard output.
//
// Written by a thread of its own, in order, a turn's events at once; what a process that is killed
// had not written yet is the last turn's. A disk that takes nothing costs events, which are
// counted, and never requests.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "skiff/apiserver/access.hpp"

namespace skiff::apiserver {

class AuditLog {
 public:
  // Opens the file; its directory is made where it is missing.
  static Result<std::unique_ptr<AuditLog>> open(Env env, const AuditSettings& settings);
  ~AuditLog();  // writes what is left

  void write(std::string_view line);  // without the newline

 private:
  struct File;
  AuditLog(Env env, std::shared_ptr<File> file);
  void flush();

  Env env_;
  std::shared_ptr<File> file_;
  std::string pending_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  std::shared_ptr<std::atomic<std::size_t>> unwritten_;  // bytes
  metrics::Counter* lost_ = nullptr;
  BlockingPool writer_{1};
};

}  // namespace skiff::apiserver
