// The checkpoints of devices: {KEY: [ENTRY]}. Both functions block, and log their failures.
#pragma once

#include "skiff/api/record.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/node/kubelet/checkpoints.hpp"

namespace skiff::kubelet {

// Skips a malformed entry, so that the devices of the others stay reserved.
template <class Entry>
std::vector<Entry> read_checkpoint_entries(const std::string& path, const char* key) {
  const auto warn = [&](const Error& error) {
    log::warn("kubelet", "failed to read a checkpoint", {{"path", path}, {"error", error}});
  };
  std::vector<Entry> entries;
  const Result<api::Value> document = api::read_json_file(path);
  if (!document && document.error().code != Code::not_found) warn(document.error());
  if (!document) return entries;
  for (const api::Value& item : (*document)[key].items()) {
    if (auto entry = api::decode_record<Entry>(item)) {
      entries.push_back(std::move(*entry));
    } else {
      warn(entry.error());
    }
  }
  return entries;
}

template <class Entry>
void write_checkpoint_entries(const std::string& path, const char* key,
                              const std::vector<Entry>& entries) {
  api::Value document;
  document.set(key, api::encode_record(entries));
  const Result<void> written = files::write_private(path, checkpoint_text(api::to_json(document)));
  if (!written) log::warn("kubelet", "failed to write a checkpoint", {{"error", written.error()}});
}

}  // namespace skiff::kubelet
