// Reads the data directory of k3s, and never changes it. All functions block.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::migrate {

inline constexpr const char* kK3sDataDir = "/var/lib/rancher/k3s";

// When the file or its SQLite write-ahead log was last changed, if either exists.
std::optional<WallTime> last_write(const std::string& path);

class K3sDirectory {
 public:
  // Fails if `path` is not the directory of a k3s server or agent.
  static Result<K3sDirectory> open(const std::string& path);

  const std::string& path() const noexcept { return path_; }  // without symbolic links
  bool has(const std::string& relative_path) const;
  bool is_server() const { return has("server/tls"); }

  // "PID (NAME)" of a process that runs one of its programs or has one of its files open, as k3s
  // and the shims of its containers do; "" if there is none.
  std::string find_process_using() const;
  // When k3s last wrote the files that it writes at each start. A running k3s writes its datastore
  // every few seconds.
  std::optional<WallTime> last_start() const;
  // The name in the kubelet's certificate; "" if there is none.
  std::string node_name() const;
  // The files for skiff's pki directory, by name, with which k3s' certificates and tokens stay
  // valid.
  Result<std::map<std::string, std::string>> read_keys() const;
  // The same for a node that will join: the kubelet's certificate and key, if it has them.
  Result<std::map<std::string, std::string>> read_node_keys() const;
  // The entries of the storage directory, by the name of their PersistentVolume.
  Result<std::map<std::string, std::string>> list_volumes() const;

 private:
  explicit K3sDirectory(std::string path) : path_(std::move(path)) {}

  std::string path_;
};

}  // namespace skiff::migrate
