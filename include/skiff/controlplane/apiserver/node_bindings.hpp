// Binds each node name to one machine (docs/internals/apiserver.md).
//
// An agent's name is bound to the public key of its client certificate, and a server's name to the
// servers as a group. Bindings are kept in the store under /skiff/node-names/ and written with
// compare-and-swap, so they hold across servers and for concurrent joins. An agent's name becomes
// available when its Node is deleted; its key stays valid until another machine takes the name.
//
// Keys are given as pki::PublicKey::id(). Refusals have Code::forbidden and state the remedy; other
// errors are the store's. Use only on the event loop.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::apiserver {

class NodeBindings {
 public:
  // Holds no state of its own. `registry` outlives this, and this outlives its tasks.
  explicit NodeBindings(registry::Registry& registry) : registry_(registry) {}

  // Fails with unauthorized if `name` is bound, but not to `key`.
  Result<void> check_key(const std::string& name, const std::string& key) const;
  // Binds `name` to `key`, unless it is invalid, reserved or held by another machine.
  Task<Result<void>> bind_agent(std::string name, std::string key);
  // For a renewal with a new key. `current`, the requester's key ("" if it used no certificate),
  // stays valid too, because the node may never receive the new certificate.
  Task<Result<void>> renew(std::string name, std::string current, std::string key);

  // Fails if an agent holds `name`. Reads this server's state only, so it works without quorum.
  Task<Result<void>> check_server(std::string name);
  // Reserves `name` and the DNS names and addresses of the server's certificate. With no
  // `alternative_names`, those recorded earlier are kept.
  Task<Result<void>> bind_server(std::string name, std::vector<std::string> alternative_names);
  // Fails with not_found if `name` is not reserved for a server.
  Task<Result<void>> release_server(std::string name);
  // The names reserved for servers, according to this server's state.
  std::vector<std::string> server_names() const;

  // Fails if a serving certificate of `node` with these names and addresses would be valid for a
  // server, a Service or another node.
  Result<void> check_serving_names(const std::string& node, std::span<const std::string> dns_names,
                                   std::span<const std::string> addresses) const;

 private:
  struct Binding;
  Binding read(const std::string& name) const;
  Task<Result<void>> write(std::string name, Binding binding);
  Task<Result<void>> check_released(std::string name, Binding binding);
  Task<Result<void>> try_bind_agent(std::string name, std::string key);
  Task<void> remove_obsolete();
  bool is_reserved(const std::string& name_or_address) const;

  registry::Registry& registry_;
};

}  // namespace skiff::apiserver
