// UDP in the userspace proxy: each client gets its own socket to the selected endpoint, until it is
// idle.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <map>
#include <memory>
#include <set>

#include "skiff/base/env.hpp"
#include "userspace/frontend_socket.hpp"

namespace skiff::proxy {

using Descriptor = asio::posix::stream_descriptor;

class UdpProxy {
 public:
  // Selects the endpoint for a client; empty if there is none.
  using Choose = std::function<std::optional<Target>(const IpAddress& client)>;

  UdpProxy(Env env, TaskGroup& tasks) : env_(env), tasks_(tasks) {}
  ~UdpProxy();  // after the group was joined

  // Serves the frontend's socket until that is closed or the group is cancelled.
  Task<void> serve(std::shared_ptr<Descriptor> frontend, Choose choose);
  // Ends a frontend's flows whose endpoint is not in `live`.
  void keep(const Descriptor* frontend, const std::set<Target>& live);

 private:
  struct Flow;
  // Frontend, client, destination.
  using Key = std::tuple<const Descriptor*, SocketAddress, IpAddress>;
  using Flows = std::map<Key, std::shared_ptr<Flow>>;

  std::shared_ptr<Flow> flow_for(const std::shared_ptr<Descriptor>& frontend,
                                 const SocketAddress& client, const IpAddress& requested,
                                 const Choose& choose);
  Task<void> relay_replies(Key key, std::shared_ptr<Flow> flow);
  Task<void> sweep();
  void expire_idle(Duration once, Duration often);

  Env env_;
  TaskGroup& tasks_;
  Flows flows_;
  bool sweeping_ = false;
};

}  // namespace skiff::proxy
