#include "skiff/node/kubelet/seen_pods.hpp"

#include "skiff/api/record.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::kubelet {

static void json_fields(api::JsonFields& f, SeenPod& pod) {
  f("name", pod.name);
  f("revision", pod.revision);
}

namespace {

std::string seen_pod_path(const std::string& root, const std::string& uid) {
  return fmt::format("{}/pods/{}/seen.json", root, uid);
}

// A damaged revision must not be taken for evidence.
Result<SeenPod> read_seen_pod(const std::string& path) {
  SKIFF_TRY(const std::string text, files::read(path));
  if (!files::matches_checksum(text)) return invalid(path + " is damaged");
  return api::parse_record<SeenPod>(text);
}

}  // namespace

Result<void> record_seen_pod(const std::string& root, const std::string& uid, const SeenPod& pod) {
  const std::string path = seen_pod_path(root, uid);
  if (read_seen_pod(path)) return {};
  const std::string text = files::with_checksum(api::record_json(pod));
  return ignore_error(Code::not_found, files::write_private(path, text));
}

std::map<std::string, SeenPod> read_seen_pods(const std::string& root) {
  std::map<std::string, SeenPod> pods;
  for (const std::string& uid : files::list_or_empty(root + "/pods")) {
    if (Result<SeenPod> pod = read_seen_pod(seen_pod_path(root, uid))) pods[uid] = std::move(*pod);
  }
  return pods;
}

}  // namespace skiff::kubelet
