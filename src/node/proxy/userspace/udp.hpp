// UDP in the userspace proxy: each client gets its own socket to the selected endpoint, until it is
// idle.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <map>
#include <memory>
#include <set>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/shares.hpp"
#include "userspace/frontend_socket.hpp"

namespace skiff::proxy {

using Descriptor = asio::posix::stream_descriptor;

class UdpProxy {
 public:
  // Selects the endpoint for a client; empty if there is none.
  using Choose = std::function<std::optional<Target>(const IpAddress& client)>;

  UdpProxy(Env env, TaskGroup& tasks);
  ~UdpProxy();  // after the group was joined

  // Serves the frontend's socket until that is closed or the group is cancelled.
  Task<void> serve(std::shared_ptr<Descriptor> frontend, Choose choose);
  // Ends a frontend's flows whose endpoint is not in `live`.
  void close_stale_flows(const Descriptor* frontend, const std::set<Target>& live);

 private:
  struct Flow;
  // Frontend, client, destination.
  using Key = std::tuple<const Descriptor*, SocketAddress, IpAddress>;
  using Flows = std::map<Key, std::shared_ptr<Flow>>;

  std::shared_ptr<Flow> flow_for(const std::shared_ptr<Descriptor>& frontend,
                                 const SocketAddress& client, const IpAddress& destination,
                                 const Choose& choose);
  Task<void> relay_replies(Key key, std::shared_ptr<Flow> flow);
  void forget(const Key& key, const Flow* flow);
  Task<void> sweep();

  Env env_;
  TaskGroup& tasks_;
  std::vector<char> packet_;  // shared by all tasks, so never used across a suspension
  Shares flow_shares_;        // by client address
  Flows flows_;
  bool sweeping_ = false;
};

}  // namespace skiff::proxy
