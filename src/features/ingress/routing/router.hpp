// Matches a request to a route. No I/O; the input is untrusted.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "config/host_owners.hpp"
#include "routing/field_index.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::ingress {

// The path without empty, "." and ".." segments (RFC 3986 section 5.2.4).
// Matching anything else would let "/public/../admin" pass for "/public".
std::string normalize_path(std::string_view path);

// "Shop.Example:8080" to "shop.example".
std::string host_name(std::string_view authority);

// The const functions may be called from any thread.
class Router {
 public:
  // Among equivalent routes, the oldest takes precedence, and then the first. But a refused or
  // restricted one precedes the others of its namespace.
  explicit Router(std::vector<Route> routes, std::vector<GatewayListener> listeners = {},
                  HostOwners owners = {});
  ~Router();
  Router(const Router&) = delete;
  Router& operator=(const Router&) = delete;

  // Returns null if no route matches. Precedence: the most specific host, then an exact path, the
  // longest prefix, a method, the most headers, the most query parameters. Also returns null
  // if matching the patterns of the request's host could take too long.
  // May be stopped by a LoopAllowance; `*last_tried` is then the route whose pattern exceeded it.
  const Route* find(std::uint16_t port, const http::Request& request,
                    const Route** last_tried = nullptr) const;
  // What the groups $0 to $9 of the route's pattern match in `path`, a normalize_path().
  std::vector<std::string> groups(const Route& route, std::string_view path) const;

  // These take a host_name() or an SNI name, and return null if nothing matches.
  const GatewayListener* find_listener(std::uint16_t port, std::string_view host) const;
  const Route* find_tls_route(const GatewayListener& listener, std::string_view host) const;

  struct PortUsers {
    bool ingresses = false, gateways = false;
    bool http_listeners = false;  // of Gateways
  };
  PortUsers users_of(std::uint16_t port) const;

 private:
  using Hosts = std::map<std::string, std::vector<const Route*>, std::less<>>;
  struct Port {
    Hosts hosts, tls_routes;
    std::map<std::string, GatewayListener, std::less<>> listeners;  // by host
    PortUsers users;
    std::vector<const Route*> default_backends;
  };

  struct Patterns;  // a route's regular expressions
  struct MatchState : Budget {
    const Route** last_tried;
    FieldIndex* fields;  // of the request
    std::string host = {};
    const GatewayListener* listener = nullptr;  // of the request's host
    const HostOwner* owner = nullptr;           // the same
  };
  const HostOwner* find_owner(std::uint16_t port, std::string_view host) const;
  // These spend the budget of `state` on patterns, which match nothing once it is exceeded.
  bool matches(const Route& route, std::string_view path, const http::Request& request,
               MatchState& state) const;
  const Route* find_path(const Port& port, std::string_view path, const http::Request& request,
                         MatchState& state) const;
  // Returns the route of another namespace's Ingress that takes the request, or else `route`, which
  // is that of the host's owner and may be null.
  const Route* find_added_path(const Port& port, std::string_view path,
                               const http::Request& request, const Route* route,
                               MatchState state) const;
  // Whether a newer namespace's route is more specific, and no other spelling of the same path.
  bool is_below(const Route& newer, const Route& older, const http::Request& request,
                MatchState& state) const;
  const Route* first_match(const std::vector<const Route*>& routes, std::string_view path,
                           const http::Request& request, bool multi_label, MatchState& state) const;

  std::vector<Route> routes_;
  HostOwners owners_;
  Route refusal_;  // of the hosts that are refused
  std::map<const Route*, std::unique_ptr<const Patterns>> patterns_;  // of those that have any
  std::map<std::uint16_t, Port> ports_;
};

}  // namespace skiff::ingress
