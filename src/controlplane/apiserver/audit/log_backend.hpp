// The audit log backend: a file with size-based rotation, or standard output.
//
// A dedicated thread writes events in order, one batch per event loop iteration, so a killed
// process loses the last batch. If the disk stalls, events are dropped and counted; requests are
// not affected.
//
// Events of unauthenticated requests never cause a rotation. They may add a tenth to the size of
// each file; further ones go to a second log, "audit.unauthenticated.log", which has one backup.
#pragma once

#include <memory>
#include <string>

#include "skiff/controlplane/apiserver/access.hpp"

namespace skiff::apiserver {

enum class AuditSource : std::uint8_t { authenticated, unauthenticated };

class AuditLogBackend {
 public:
  // Opens the file, and creates its directory if necessary.
  static Result<std::unique_ptr<AuditLogBackend>> open(Env env, const AuditSettings& settings);
  ~AuditLogBackend();  // flushes pending events

  void write(std::string_view line, AuditSource source);  // without the newline

 private:
  struct File;
  AuditLogBackend(Env env, std::shared_ptr<File> file);
  void flush();

  Env env_;
  std::shared_ptr<File> file_;
  std::string pending_;
  AuditSource pending_source_ = AuditSource::authenticated;  // of all of `pending_`
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  metrics::Counter* dropped_ = nullptr;
  BlockingPool writer_{1};
};

}  // namespace skiff::apiserver
