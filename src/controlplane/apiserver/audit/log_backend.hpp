// The audit log backend: a file with size-based rotation, or standard output.
//
// A dedicated thread writes events in order, one batch per event loop iteration, so a killed
// process loses the last batch. If the disk stalls, events are dropped and counted; requests are
// not affected.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "skiff/controlplane/apiserver/access.hpp"

namespace skiff::apiserver {

class AuditLogBackend {
 public:
  // Opens the file, and creates its directory if necessary.
  static Result<std::unique_ptr<AuditLogBackend>> open(Env env, const AuditSettings& settings);
  ~AuditLogBackend();  // flushes pending events

  void write(std::string_view line);  // without the newline

 private:
  struct File;
  AuditLogBackend(Env env, std::shared_ptr<File> file);
  void flush();

  Env env_;
  std::shared_ptr<File> file_;
  std::string pending_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  std::shared_ptr<std::atomic<std::size_t>> unwritten_;  // bytes
  metrics::Counter* dropped_ = nullptr;
  BlockingPool writer_{1};
};

}  // namespace skiff::apiserver
