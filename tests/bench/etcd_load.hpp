// Durable puts to Debian's etcd, for comparison.
#pragma once

#include <sys/types.h>

#include <memory>
#include <string>

// Runs a single etcd member on loopback. Requests use HTTP/1.1 keep-alive and its JSON gateway,
// which adds overhead; its own gRPC load tool measures about 3,000 puts a second here.
class EtcdPeer {
 public:
  // Prints the reason and returns null if etcd is unavailable.
  static std::unique_ptr<EtcdPeer> start(const std::string& directory);
  ~EtcdPeer();
  EtcdPeer(const EtcdPeer&) = delete;
  EtcdPeer& operator=(const EtcdPeer&) = delete;

  // Puts values of 500 bytes for three seconds; prints and returns how many a second.
  double puts(int connections);

 private:
  explicit EtcdPeer(const std::string& directory);
  pid_t pid_;
};
