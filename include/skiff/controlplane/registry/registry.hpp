// The registry: the single read and write path between API callers (the HTTP server, DirectClient)
// and the store.
//
// A write is drafted (resolved, patched, decoded, defaulted), admitted, finished (validated,
// encoded) and committed as one transaction. Unless dynamic admission applies or the write is
// large (base/offload.hpp), everything before the commit runs in one event loop iteration. Writes
// to one object are serialized, so each replaces the version it was computed from. After a
// conflict, it is planned again. Reads return the stored bytes, without parsing unless
// the served version differs from the storage version.
//
// With several servers, the local copy may be behind. A write that commits is checked by the
// store, and needs no read barrier. Any other outcome (a refusal, no change, a dry run) is returned
// only from a copy that is known to be current, or else is unavailable.
//
// Semantics follow "API Concepts" and "API Conventions" in the Kubernetes documentation, and error
// messages match upstream. Everything runs on env.executor.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/api/options.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/controlplane/registry/extensions.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff {
class Pacer;
}

namespace skiff::registry {

using api::DeleteOptions;
using api::ListOptions;
using api::ObjectPtr;
using api::Value;
using store::ItemPtr;
using store::Revision;

// The requesting user (authentication.k8s.io UserInfo).
struct User {
  std::string name;
  std::string uid;
  std::vector<std::string> groups;
  std::vector<std::pair<std::string, std::vector<std::string>>> extra;
};

using UserPtr = std::shared_ptr<const User>;

// The target of a request. `resource` is the served resource, whose group and version determine the
// form of the result.
struct Target {
  api::ResourcePtr resource;
  std::string ns;           // "" for cluster-scoped resources, or all namespaces in list and watch
  std::string name;         // "" in list, watch and create
  std::string subresource;  // "" or e.g. "status"
};

enum class FieldValidation : std::uint8_t { ignore, warn, strict };

using AuditAnnotations = std::map<std::string, std::string>;

// The time that a write has spent in admission webhooks.
struct WebhookLatency {
  Duration mutating{};    // the sum of the calls
  Duration validating{};  // the longest call, since they overlap
};

// One term of a server as the leader that runs the controllers and the scheduler.
class Leadership {
 public:
  virtual ~Leadership() = default;
  // Returns false once another server may have become the leader.
  virtual bool is_held() const = 0;
  // See store::Op::election_term.
  virtual Revision election_term() const = 0;
};
using LeadershipPtr = std::shared_ptr<const Leadership>;

struct WriteContext {
  enum class Source : std::uint8_t { process, network };

  UserPtr user;  // may be null
  Source source = Source::process;
  // The field manager, or "" if unknown. The store records it with the user.
  std::string manager;
  // If set, the write fails with unavailable unless this leadership is held when it is committed.
  LeadershipPtr leadership;
  // Repeats authentication and authorization, which may have used an outdated copy. Called once if
  // this server catches up before the write has a result. May be empty.
  std::function<Task<Result<void>>()> recheck_access;
  // Fails with expired unless the user may read the target as it was at an earlier revision. For
  // admission plugins. Empty for in-process clients.
  std::function<Task<Result<void>>(Revision)> authorize_revision;
  // For a dry run: namespaces and ServiceAccounts that admission uses if the store lacks them.
  std::vector<ItemPtr> assumed_objects;
  bool dry_run = false;
  // Store the object's managedFields as given, without making `manager` the owner of its changes.
  bool keep_managed_fields = false;
  // The server's own first objects, which are written together with their namespaces. Validating
  // admission and the check of the namespace are skipped.
  bool bootstrap = false;
  bool deletes_collection = false;  // set by the registry: the request itself names no object
  bool finishes_deletion = false;   // set by the registry: the request has marked the pod already
  bool force = false;               // server-side apply: take ownership of conflicting fields
  FieldValidation field_validation = FieldValidation::ignore;
  // Duplicates found while parsing the body (`duplicate field "spec.paused"`). They cause an error
  // or warning, like unknown fields.
  std::vector<std::string> duplicate_fields;
  // Where warnings for the client go (HTTP header Warning); may be null. Must outlive the call.
  std::vector<std::string>* warnings = nullptr;
  // Receives audit annotations from admission; null if the request is not audited. Must outlive the
  // call.
  AuditAnnotations* audit = nullptr;
  Duration* waited = nullptr;  // increased by the time in admission webhooks; like `audit`
  WebhookLatency* webhook_latency = nullptr;  // like `audit`
  // Admission webhooks get only the time until then, after which the write fails with timeout.
  TimePoint deadline = TimePoint::max();
  // The parameters fieldManager and fieldValidation as the client sent them, for admission's
  // `options`. The text must outlive the call.
  std::string_view given_manager;
  std::string_view given_validation;

  // Returns the assumed object with this store key, or null. Always null for a real write.
  ItemPtr find_assumed(std::string_view key) const {
    for (const ItemPtr& item : assumed_objects) {
      if (dry_run && item->key == key) return item;
    }
    return nullptr;
  }
  void warn(std::string message) const {
    if (warnings) warnings->push_back(std::move(message));
  }
  // Adds an audit annotation. The first value for a key wins.
  void annotate(std::string key, std::string value) const {
    if (audit) audit->emplace(std::move(key), std::move(value));
  }
};

// Reads a meta/v1 DeleteOptions document (also with the deprecated orphanDependents).
Result<DeleteOptions> parse_delete_options(const Value& document);

// A committed (or, on a dry run, merely computed) write.
struct Written {
  ItemPtr item;                 // in the served version; the last state if removed
  bool created = false;         // PUT and POST respond with 201
  bool removed = false;         // deleted, not just marked for deletion
  bool returns_status = false;  // DELETE responds with a Status instead of the object
};

struct Listing {
  std::vector<ItemPtr> items;  // in the served version
  Revision revision = 0;
  std::string continue_token;
  std::optional<std::int64_t> remaining;
};

struct WatchEvent {
  using Type = api::EventType;
  Type type = Type::added;
  ItemPtr item;  // in the served version
  // Whether its batch has waited in the Pacer. `item` may then be a copy, which must not wait there
  // again before the batch's first write, because all watches of an object would hold theirs at
  // once.
  bool is_paced = false;
};

// A filtered watch. Objects that start or stop matching a selector are reported as added or
// deleted.
class Watcher {
 public:
  virtual ~Watcher() = default;
  // Returns at least one event, oldest first. The error expired ends the watch, and the caller must
  // relist. Throws operation_aborted when the waiting task is cancelled; the watcher stays usable
  // then.
  virtual Task<Result<std::vector<WatchEvent>>> next() = 0;
  // Returns a bookmark for the current revision, or null if the client is up to date or did not
  // request bookmarks.
  virtual ItemPtr bookmark() = 0;
};

// The input of the token issuer for serviceaccounts/token and the kubelet's projected volumes.
struct ServiceAccountClaims {
  std::string ns;
  std::string name;
  std::string uid;
  std::string bound_kind;  // "Pod", "Secret", "Node" or ""
  std::string bound_name;
  std::string bound_uid;
  std::string node_name;  // set if bound to a scheduled pod
  std::string node_uid;
  std::vector<std::string> audiences;  // empty: the issuer's own
  std::int64_t expiration_seconds = 3600;
};
struct IssuedToken {
  std::string token;
  std::vector<std::string> audiences;
  WallTime expires;
};
class TokenIssuer {
 public:
  virtual ~TokenIssuer() = default;
  virtual Result<IssuedToken> issue(const ServiceAccountClaims& claims) = 0;
};

struct AdmissionSettings;  // admission_settings.hpp

struct Options {
  std::string service_cidr = "10.96.0.0/16";  // one, or an IPv4 and an IPv6 range with a comma
  int node_port_min = 30000;
  int node_port_max = 32767;
  // The endpoint of the Service default/kubernetes; no Endpoints are written for an empty or
  // loopback address.
  std::string advertise_address;
  int advertise_port = 6443;
  Duration event_ttl = std::chrono::hours(1);
  // Whether custom objects above 1.5 MiB are refused. False if etcd itself decides.
  bool has_etcd_default_limit = true;
  // If null, serviceaccounts/token returns 404; must outlive the registry.
  TokenIssuer* tokens = nullptr;
  std::shared_ptr<const AdmissionSettings> admission;  // null: the default plugins
  Catalog::Filter is_disabled;                         // the built-in kinds that are not served
  bool local_path_class = true;  // whether a new cluster starts with that default StorageClass
  Extensions extensions;
};

class Admission;  // admission.hpp
class AdmissionPlugin;
enum class Operation : std::uint8_t;

enum class Consistency : std::uint8_t {
  linearizable,  // catch_up() first, unless the resourceVersion permits the local copy
  local,         // the caller has caught up already, or accepts an outdated answer
};

class Registry {
 public:
  Registry(Env env, store::Store& store, Options options);
  ~Registry();
  Registry(const Registry&) = delete;
  Registry& operator=(const Registry&) = delete;

  // Writes the bootstrap objects (namespaces, the kubernetes Service, priority classes, RBAC
  // defaults), or does so later if the store has no leader yet. Spawns event expiry in `group`.
  // Call once, before anything else; `group` must be joined before this object is destroyed.
  Task<Result<void>> start(TaskGroup& group);
  // Connects the API server's authorizer and admission plugins, or null for none. Call while no
  // write is being admitted. It must outlive the registry's last write.
  void set_admission(Admission* admission);
  Admission* admission() const noexcept;
  // Runs dynamic admission for a request that stores nothing: a connection, whose `object` is a
  // PodExecOptions or the like, or the creation of a review. Returns the object after mutation.
  Task<Result<Value>> admit_unstored(Operation operation, Target target, Value object,
                                     WriteContext context);

  // Writes. One whose caller is cancelled takes effect whole or not at all, except that a pod's
  // deletion may stop after the pod was marked.
  Task<Result<Written>> create(Target target, Value object, WriteContext context);
  Task<Result<Written>> update(Target target, Value object, WriteContext context);
  Task<Result<Written>> patch(Target target, api::PatchType type, Value patch,
                              WriteContext context);
  Task<Result<Written>> remove(Target target, DeleteOptions options, WriteContext context);
  // Deletes the objects that match the selectors and returns them.
  Task<Result<Listing>> remove_collection(Target target, ListOptions list_options,
                                          DeleteOptions options, WriteContext context);

  // The writes of a batch run concurrently, so they share appends to the log. Each has its own
  // result. Writes to the same object keep their order.
  struct Write : api::WriteRequest {
    Target target;
  };
  Task<std::vector<Result<Written>>> batch(std::vector<Write> writes, WriteContext context);

  // Reads. An expired continue token fails with a cause "Continue", whose message is a token for
  // continuing the list inconsistently. get() and list() are only for built-in kinds.
  Result<ItemPtr> get(const Target& target, const ListOptions& options = {}) const;
  Result<Listing> list(const Target& target, const ListOptions& options) const;
  // `detail` applies to the initial events.
  Result<std::unique_ptr<Watcher>> watch(const Target& target, const ListOptions& options,
                                         store::Detail detail = store::Detail::whole);

  // The same, but linearizable where the API promises it, and at any revision that the log retains,
  // not only at those in memory. GET supports resourceVersionMatch=Exact here.
  Task<Result<ItemPtr>> fetch(Target target, ListOptions options,
                              Consistency consistency = Consistency::linearizable);
  Task<Result<Listing>> fetch_list(Target target, ListOptions options,
                                   Consistency consistency = Consistency::linearizable,
                                   store::Detail detail = store::Detail::whole);
  // The read barrier: waits until this server reflects every write that any server acknowledged
  // before the call. Free on a single server. Waits a few seconds for a leader, and then fails with
  // unavailable.
  Task<Result<void>> catch_up();
  // Whether a read with this resourceVersion needs catch_up(): the store may lag, and the version
  // is empty or not present here yet.
  bool needs_catch_up(std::string_view resource_version) const;

  // Every kind that is served now.
  Catalog& catalog() noexcept;
  store::Store& store() noexcept;
  // For work on the event loop that clients can multiply.
  Pacer& pacer() noexcept;
  const Options& options() const noexcept;
  const Env& env() const noexcept;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// The object of an item, shared with every other reader in this process. Thread-safe.
ObjectPtr object_of(const ItemPtr& item);

// Turns a document of `from` into one of `to`, another version of the same built-in kind.
void convert(const api::Resource& from, const api::Resource& to, Value& doc);

// Standard errors, such as `deployments.apps "web" not found`.
Error not_found_error(const api::Resource& resource, std::string_view name);
// An error that has a cause. As upstream, other errors with Code::internal are sent without the
// reason InternalError.
Error internal_error(std::string_view reason);

// Returns true if DELETE responds with the deleted object rather than a Status.
bool delete_returns_object(const api::Resource& resource);

// Tells which reads return earlier versions of objects, so that the API server can authorize them.

// The revision that a get or a list (also that of a deletecollection) is served at, or that a watch
// replays changes from. 0 if it shows only current objects, or if the read will reject `options`.
Revision get_revision(const ListOptions& options);
Revision list_revision(const ListOptions& options);
Revision watch_revision(const ListOptions& options);

// The Code::expired errors that these reads return for a compacted revision.
Error read_expired(const ListOptions& options);
Error watch_expired(Revision requested, Revision oldest);

// Decoding for requests that look like a create but store nothing, such as access reviews.
// Decodes `doc` in place as the kind of `target`, by the rules of a create: checks and sets its
// kind, apiVersion and namespace, and treats unknown fields as `context` asks. Returns bad_request
// if it is not of that kind. Uses no shared state.
Result<void> decode_request(const Target& target, api::Value& doc, const WriteContext& context);

}  // namespace skiff::registry
