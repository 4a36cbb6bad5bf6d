// Debian's etcd on loopback, and skiff servers over it.
#pragma once

#include <functional>

#include "support/etcd_log.hpp"

namespace skiff::etcd::test {

// A process of Debian's etcd with its data in a directory of its own.
class EtcdProcess {
 public:
  EtcdProcess();
  ~EtcdProcess();
  EtcdProcess(const EtcdProcess&) = delete;
  EtcdProcess& operator=(const EtcdProcess&) = delete;

  static bool installed();
  void start();
  void kill();   // sends SIGKILL, and waits
  void pause();  // until it is killed
  const std::string& directory() const { return directory_; }
  const std::string& url() const { return url_; }

 private:
  std::string directory_;
  std::string url_;
  std::string peer_url_;
  int pid_ = -1;
};

// A new etcd and the servers that use it. All are closed when the test ends.
class EtcdFixture {
 public:
  EtcdFixture();  // skips the test where etcd is not installed

  EtcdOptions options() const {
    EtcdOptions out = options_for(etcd.url());
    // A real etcd can stall for seconds on a busy machine.
    out.request_timeout = std::chrono::seconds(10);
    out.lease = std::chrono::seconds(5);
    return out;
  }
  Server& add() { return add(options()); }
  Server& add(EtcdOptions options);
  // Runs `body` and closes all servers.
  void run(std::function<Task<void>()> body);
  // Starts the server as soon as etcd responds.
  Task<void> begin(Server& server);

  EtcdProcess etcd;
  Loop loop;

 private:
  Task<void> all(std::function<Task<void>()> body);
  std::vector<std::unique_ptr<Server>> servers_;
};

}  // namespace skiff::etcd::test
