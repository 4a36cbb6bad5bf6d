#include "pod/terminal_state.hpp"

#include <filesystem>

#include "skiff/base/files.hpp"

namespace skiff::kubelet {
namespace {

constexpr const char* kDisruptedKey = "disrupted";

std::string terminal_state_directory(const std::string& root) { return root + "/terminated/"; }

}  // namespace

Result<void> write_terminal_state(const std::string& root, const std::string& uid,
                                  const TerminalState& state) {
  api::Value out = api::Value::object({{"reason", state.reason}, {"message", state.message}});
  out.set(kDisruptedKey, state.disrupted);
  out.set("status", state.status);
  return files::write_private(terminal_state_directory(root) + uid, api::to_json(out));
}

Result<TerminalState> read_terminal_state(const std::string& root, const std::string& uid) {
  SKIFF_TRY(const std::string json, files::read(terminal_state_directory(root) + uid));
  SKIFF_TRY(const api::Value in, api::parse_json(json));
  TerminalState state;
  state.reason = in["reason"].as_string();
  state.message = in["message"].as_string();
  state.disrupted = in[kDisruptedKey].as_bool();
  state.status = in["status"];
  return state;
}

Result<void> remove_terminal_state(const std::string& root, const std::string& uid) {
  std::error_code ec;
  std::filesystem::remove(terminal_state_directory(root) + uid, ec);
  if (ec) return errno_error(ec.value(), "failed to remove the terminal state");
  return {};
}

std::set<std::string> pods_with_terminal_state(const std::string& root) {
  std::set<std::string> uids;
  std::error_code ec;
  for (const auto& entry :
       std::filesystem::directory_iterator(terminal_state_directory(root), ec)) {
    uids.insert(entry.path().filename());
  }
  return uids;
}

void prune_terminal_states(const std::string& root, const std::set<std::string>& keep) {
  for (const std::string& uid : pods_with_terminal_state(root)) {
    if (!keep.contains(uid)) (void)remove_terminal_state(root, uid);  // else at the next start
  }
}

}  // namespace skiff::kubelet
