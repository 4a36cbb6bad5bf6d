// State shared by all kubectl commands: the connection, global flags and resource arguments. Other
// features use it for commands that name objects as kubectl does.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"
#include "skiff/program/cmdutil/flags.hpp"

namespace skiff::kubectl {

// Values of the verb-specific flags, by name (verbs.cpp).
class Options {
 public:
  std::string* add_text(std::string name, std::string value) {
    return &(texts_[std::move(name)] = std::move(value));
  }
  bool* add_switch(std::string name, bool value) { return &(switches_[std::move(name)] = value); }
  std::int64_t* add_number(std::string name, std::int64_t value) {
    return &(numbers_[std::move(name)] = value);
  }
  std::vector<std::string>* add_list(std::string name) { return &lists_[std::move(name)]; }

  const std::string& text(std::string_view name) const;  // "" when the verb has no such flag
  bool enabled(std::string_view name) const;
  std::int64_t number(std::string_view name) const;
  const std::vector<std::string>& list(std::string_view name) const;

 private:
  std::map<std::string, std::string, std::less<>> texts_;
  std::map<std::string, bool, std::less<>> switches_;
  std::map<std::string, std::int64_t, std::less<>> numbers_;
  std::map<std::string, std::vector<std::string>, std::less<>> lists_;
};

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
  std::string timeout = "0s";
  std::string dry_run = "none";
  std::int64_t replicas = -1;
  std::int64_t to_revision = 0;
  bool follow = false;
  bool previous = false;
  bool timestamps = false;
  std::int64_t tail = -1;
  std::string since;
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
  // GETs with an Accept header. An HTTP error status is returned as a response.
  Task<Result<http::ClientResponse>> get(std::string path, std::string accept);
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
client::WriteOptions write_options(const Session& session);
// "30s", "5m", "1h30m".
Result<Duration> parse_duration(std::string_view text);

using Verb = Task<Result<int>> (*)(Session*);
// Runs `verb` against the cluster that `request` selects. Prints errors and returns the exit code.
int run_verb(Request request, const std::function<Task<Result<int>>(Session*)>& verb);

}  // namespace skiff::kubectl
