#include "process/start_error.hpp"

#include <unistd.h>

#include <cstdio>

#include "node/cleanup.hpp"
#include "options/node_identity.hpp"
#include "skiff/base/files.hpp"

namespace skiff::app {
namespace {

std::string start_error_path(const std::string& data_dir) {
  return runtime_state_dir(normal_path(data_dir)) + ".error";
}

}  // namespace

void report_start(const std::string& data_dir, const Result<void>& outcome) {
  const std::string path = start_error_path(data_dir);
  if (outcome) {
    ::unlink(path.c_str());
    return;
  }
  std::fprintf(stderr, "skiff: %s\n", outcome.error().message.c_str());
  // Without root, the file is in the data directory, which a failed start must not create.
  if (::access(data_dir.c_str(), F_OK) != 0 && ::geteuid() != 0) return;
  (void)files::write_private(path, outcome.error().message);
}

std::string last_start_error(const std::string& data_dir) {
  const Result<std::string> text = files::read(start_error_path(data_dir));
  return text ? *text : "";
}

}  // namespace skiff::app
