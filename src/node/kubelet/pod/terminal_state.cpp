#include "pod/terminal_state.hpp"

#include <filesystem>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/node/kubelet/checkpoints.hpp"

namespace skiff::kubelet {
namespace {

// The members of a checkpoint, which is not an API object.
constexpr const char* kReasonKey = "reason";
constexpr const char* kMessageKey = "message";
constexpr const char* kDisruptedKey = "disrupted";
constexpr const char* kStatusKey = "status";

std::string terminal_state_directory(const std::string& root) { return root + "/terminated/"; }

}  // namespace

Result<void> write_terminal_state(const std::string& root, const std::string& uid,
                                  const TerminalState& state, CheckpointSync sync) {
  const PodFailure failure = state.failure.value_or(PodFailure());
  Value out = Value::object({{kReasonKey, failure.reason}, {kMessageKey, failure.message}});
  out.set(kDisruptedKey, failure.disrupted);
  out.set(kStatusKey, state.status ? state.status->json() : Value());
  SKIFF_CHECK(files::make_private_directory(root + "/terminated"));
  files::AtomicFile file(terminal_state_directory(root) + uid, ".new");
  SKIFF_CHECK(file.open());
  SKIFF_CHECK(file.write(checkpoint_text(api::to_json(out))));
  if (sync == CheckpointSync::now) SKIFF_CHECK(file.sync());
  return file.commit();
}

Result<TerminalState> read_terminal_state(const std::string& root, const std::string& uid) {
  SKIFF_TRY(const Value in, api::read_json_file(terminal_state_directory(root) + uid));
  TerminalState state;
  if (const auto& reason = in[kReasonKey].as_string(); !reason.empty()) {
    state.failure = PodFailure{reason, in[kMessageKey].as_string(), in[kDisruptedKey].as_bool()};
  }
  if (!in[kStatusKey].is_null()) state.status.emplace(in[kStatusKey]);
  return state;
}

Result<void> remove_terminal_state(const std::string& root, const std::string& uid) {
  std::error_code ec;
  std::filesystem::remove(terminal_state_directory(root) + uid, ec);
  if (ec) return errno_error(ec.value(), "failed to remove the terminal state");
  return {};
}

std::vector<std::string> pods_with_terminal_state(const std::string& root) {
  return files::list_or_empty(terminal_state_directory(root));
}

}  // namespace skiff::kubelet
