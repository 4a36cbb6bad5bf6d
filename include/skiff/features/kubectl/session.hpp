// State shared by all kubectl commands: the connection, global flags and resource arguments. Other
// features use it for commands that name objects as kubectl does.
#pragma once

#include <functional>
#include <memory>
#include <optional>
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
  std::int64_t replicas = -1;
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
  std::string name;     // "" for all of them
  std::string ns = "";  // of an object from a file; "" for the session's
};

struct StringPool;

class Session {
 public:
  Session(Env env, client::ClusterAccess access, Request request);

  Env env;
  client::HttpClient client;
  Request request;
  std::string ns;
  bool failed = false;  // set by report_error()
  // The server's resources that are not built in, and the strings that they point to. Both are set
  // once, by discover_resources().
  std::vector<api::Resource> discovered_resources;
  std::shared_ptr<const StringPool> discovered_strings;

  // Prints an error after which the command continues, and makes its exit code nonzero.
  void report_error(const Error& error);
  client::Ref ref_of(const api::Resource& resource, std::string name = "") const;
  client::Ref ref_of(const NamedResource& named) const;
  // GETs and parses a document.
  Task<Result<api::Value>> get(std::string path, std::string accept = "application/json");
  // When --timeout from now is over; never, unless it is positive.
  TimePoint deadline() const;
};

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
// Documents of files, directories, or standard input ("-").
Result<std::vector<api::Value>> read_manifests(const std::vector<std::string>& files,
                                               bool recursive);
// The documents of -f. Those of kinds that the server lacks are reported and left out, as are those
// without a name unless the verb is create.
Task<Result<std::vector<api::Value>>> find_manifests(Session* session);
// The objects that -f or the positional arguments name.
Task<Result<std::vector<NamedResource>>> find_requested(Session* session);
const api::Resource* resource_of(const Session& session, const api::Value& object);
// Returns a reference to `object` in its own namespace, or else in the session's.
client::Ref ref_for(const Session& session, const api::Resource& resource,
                    const api::Value& object);

// Runs API discovery, unless it has already succeeded in this session.
Task<Result<void>> discover_resources(Session* session);

// An object that a command acts on.
struct Target {
  const api::Resource* resource = nullptr;
  client::Ref ref;
  client::ObjectPtr object;
};
// Like find_targets(), but those that have a name are not read, and have no `object`.
Task<Result<std::vector<Target>>> name_targets(Session* session,
                                               std::vector<std::string> arguments);
// The objects that `arguments`, files, --all and the selectors name, as they are now.
Task<Result<std::vector<Target>>> find_targets(Session* session,
                                               std::vector<std::string> arguments);
// Patches, honoring --dry-run, and prints the result: "pod/x labeled", or the object with -o.
Task<Result<void>> patch_and_print(Session* session, Target target, api::PatchType type,
                                   api::Value patch, std::string operation);
// Sends `body` to `ref`, honoring --validate, and prints the server's warnings. Returns the stored
// object. Unlike the client's own calls, this can ask the server to reject unknown fields.
Task<Result<api::Value>> write_object(Session* session, http::Method method, client::Ref ref,
                                      api::Value body, client::WriteOptions options,
                                      const char* media_type = "application/json");
// Adds the last-applied-configuration annotation, which the next apply compares with.
api::Value with_last_applied(const Session& session, api::Value object);
// Creates, honoring --dry-run, and prints the result.
Task<Result<void>> create_and_print(Session* session, api::Value object, std::string operation);
// The result of applying one document: created, configured, unchanged or serverside-applied.
struct Applied {
  std::string operation;
  api::Value object;
};
Task<Result<Applied>> apply_one(Session* session, api::Value object);
// Prints "pod/x OPERATION", or the object with -o.
void print_result(Session& session, const api::Resource& resource, const api::Value& object,
                  const std::string& operation);
// Without --field-manager, the manager is `manager`, or else "kubectl-VERB".
client::WriteOptions write_options(const Session& session, std::string manager = "");
// " (dry run)", " (server dry run)" or "".
const char* dry_run_suffix(const Request& request);

using Verb = Task<Result<int>> (*)(Session*);
// Runs `verb` against the cluster that `request` selects. Prints errors and returns the exit code.
int run_verb(Request request, const std::function<Task<Result<int>>(Session*)>& verb);

}  // namespace skiff::kubectl
