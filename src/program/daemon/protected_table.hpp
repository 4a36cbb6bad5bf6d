// The protected files, and the format of their copies. All functions that take a path block.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "skiff/lib/base/result.hpp"

namespace skiff::daemon {

struct ProtectedFile {
  enum class Format : std::uint8_t {
    pem,
    root_keys,
    cluster_id,
    record,  // JSON that only skiff writes, with files::with_checksum()
    json,    // written without write_protected()
    servers,
    pod_range,
    lines,
    kubeconfig,
  };
  enum class IfMissing : std::uint8_t {
    restore,
    renew,   // a start makes a new one, which is what somebody who removes the file wants
    accept,  // removing it is how a setting or a trust is ended
  };

  std::string path_in(const std::string& data_dir) const;
  std::string copy_in(const std::string& data_dir) const;

  std::string_view name;  // in the data directory
  Format format;
  IfMissing if_missing;
  // Names, separated by spaces. If all of them are gone too, the file was removed on purpose, as
  // the manual says for rejoining a server or replacing a node.
  std::string_view belongs_with = "";
};

std::span<const ProtectedFile> protected_table();

// Fails with invalid if the copy is damaged.
Result<std::string> read_copy(const std::string& path);
Result<void> write_copy(const std::string& path, std::string_view text);

}  // namespace skiff::daemon
