#include "cri/spawn_shim.hpp"

#include <atomic>
#include <memory>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/embedded_program.hpp"
#include "skiff/lib/linux/system.hpp"

// cmake/shim_image.c defines these in the static binary. In other programs, they are null.
extern "C" [[gnu::weak]] const char skiff_shim_image_begin[], skiff_shim_image_end[];

namespace skiff::runtime {
namespace {

// Created for the first pod, so that an idle node has no copy, and kept until the process exits.
// Null if it cannot be created now.
const sys::EmbeddedProgram* shim_program() {
  static std::atomic<const sys::EmbeddedProgram*> shared;
  static std::atomic_flag warned;
  const sys::EmbeddedProgram* existing = shared.load();
  if (existing != nullptr || skiff_shim_image_begin == nullptr) return existing;
  const std::string_view image(+skiff_shim_image_begin, +skiff_shim_image_end);
  auto created = sys::EmbeddedProgram::create(image);
  // A fork in another thread can make it fail, most often that for another pod's shim.
  for (int retries = 3; !created && retries > 0; --retries) {
    if (shared.load() != nullptr) return shared.load();
    created = sys::EmbeddedProgram::create(image);
  }
  if (!created) {
    if (!warned.test_and_set()) {
      log::warn("runtime", "failed to prepare the shim program; a pod needs 1 MB more without it",
                {{"error", created.error()}});
    }
    return nullptr;
  }
  auto own = std::make_unique<const sys::EmbeddedProgram>(std::move(*created));
  return shared.compare_exchange_strong(existing, own.get()) ? own.release() : existing;
}

}  // namespace

Result<pid_t> spawn_shim(const std::vector<std::string>& argv, const int (&stdio)[3],
                         const std::string& cgroup) {
  const sys::EmbeddedProgram* program = shim_program();
  return program ? program->spawn(argv, stdio, cgroup) : sys::spawn_self(argv, stdio, cgroup);
}

}  // namespace skiff::runtime
