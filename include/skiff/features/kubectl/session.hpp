// State shared by all kubectl commands: the connection, global flags and resource arguments. Other
// features use it for commands that name objects as kubectl does.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/features/kubectl/options.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"

namespace skiff::kubectl {

enum class DryRun : std::uint8_t { none, client, server };

struct Request {
  std::string verb;
  std::vector<std::string> arguments;     // positional arguments
  std::vector<std::string> after_dashes;  // arguments after "--"
  Options options;
  std::string kubeconfig;
  std::string context;
  std::string cluster;
  std::string ns;
  bool all_namespaces = false;
  std::string output;  // "", wide, name, json, yaml, jsonpath=..., custom-columns=...
  std::string selector;
  std::string field_selector;
  std::vector<std::string> files;
  std::string kustomization;  // -k, which is refused
  bool recursive = false;
  bool watch = false;
  bool no_headers = false;
  bool show_labels = false;
  bool all = false;
  bool force = false;
  bool ignore_not_found = false;
  bool wait = true;
  std::int64_t grace_period = -1;
  Duration timeout{};
  DryRun dry_run = DryRun::none;
  std::string field_validation;  // the query parameter; "": the server's default
  std::optional<std::int64_t> replicas;
  std::int64_t to_revision = 0;
  bool follow = false;
  bool previous = false;
  bool timestamps = false;
  std::optional<std::int64_t> tail;  // -1: all lines
  std::optional<Duration> since;
  std::string container;
  std::string data_dir;  // use the kubeconfig in this server's data directory
};

// A resource or object named on the command line.
struct NamedResource {
  const api::Resource* resource = nullptr;
  std::optional<std::string> name;  // never empty; absent for the type as a whole
  std::string ns = "";              // of an object from a file; "" for the session's
};

struct StringPool;

class Session {
 public:
  Session(Env env, client::ClusterAccess access, Request request);

  Env env;
  client::HttpClient client;
  Request request;
  std::string ns;
  bool failed = false;          // set by report_error()
  bool printed_result = false;  // further YAML documents need a separator
  // The server's resources that are not built in, and the strings that they point to. Both are set
  // once, by discover_resources().
  std::vector<api::Resource> discovered_resources;
  std::shared_ptr<const StringPool> discovered_strings;

  // Prints an error after which the command continues, and makes its exit code nonzero.
  void report_error(const Error& error);
  // Reports the error of `result`, if any. Returns whether it has none.
  bool check(const ResultBase& result);
  // Prints a warning, unless it has been printed before.
  void warn(const std::string& text);
  client::Ref ref_of(const api::Resource& resource, std::string name = "") const;
  client::Ref ref_of(const NamedResource& named) const;
  // GETs and parses a document.
  Task<Result<api::Value>> get(std::string path, std::string accept = "application/json");
  // When --timeout from now is over; never, unless it is positive.
  TimePoint deadline() const;

 private:
  std::set<std::string> warnings_;
};

// Passes the Warning headers of a response to warn().
void print_warnings(Session& session, const http::Headers& headers);

// The `kind` of the error's details is the type as it was given.
inline constexpr ErrorReason kUnknownResourceType{"UnknownResourceType"};
// "deploy", "deployments.apps", "deployment/web", "po,svc", "all". Fails with bad_request and
// kubectl's message.
Result<std::vector<NamedResource>> parse_names(const std::vector<std::string>& arguments,
                                               std::span<const api::Resource> discovered = {});
// The same, with API discovery for types that are not built in.
Task<Result<std::vector<NamedResource>>> find_names(Session* session,
                                                    std::vector<std::string> arguments);
// The same for one argument, such as "pods" or "deploy/web".
Task<Result<std::vector<NamedResource>>> find_name(Session* session, std::string argument);

// `deployment.apps/web`, as in kubectl's messages.
std::string display_name(const api::Resource& resource, std::string_view name);
// Refuses a name with which a URL would refer to something else, such as "" or "..".
Result<void> check_object_name(std::string_view name);
const api::Resource* resource_of(const Session& session, const api::Value& object);

// Runs API discovery, unless it has already succeeded in this session.
Task<Result<void>> discover_resources(Session* session);

using Verb = Task<Result<int>> (*)(Session*);
// Runs `verb` against the cluster that `request` selects. Prints errors and returns the exit code.
int run_verb(Request request, const std::function<Task<Result<int>>(Session*)>& verb);

}  // namespace skiff::kubectl
