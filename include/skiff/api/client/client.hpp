// The API client interface used by the controllers, scheduler, kubelet and proxy. Implemented by
// the registry's DirectClient in the server process (no HTTP, no copies) and by HttpClient on agent
// nodes.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/api/options.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::client {

using api::DeleteOptions;
using api::ListOptions;
using api::ObjectPtr;
using api::Value;

// A resource, an object or a subresource of it.
struct Ref {
  std::string group;     // "" for core
  std::string version;   // "v1"
  std::string resource;  // plural
  std::string ns;        // "" for cluster-scoped, or all namespaces in list and watch
  std::string name;      // "" in list, watch and create
  std::string subresource;

  Ref in(std::string ns_) const {
    Ref r = *this;
    r.ns = std::move(ns_);
    return r;
  }
  Ref at(std::string ns_, std::string name_) const {
    Ref r = in(std::move(ns_));
    r.name = std::move(name_);
    return r;
  }
  Ref at(const api::NamespacedName& key) const { return at(key.ns, key.name); }
  // Returns a copy with an empty name or namespace filled in from `object`.
  Ref of(const Value& object) const {
    Ref r = *this;
    const api::ObjectView view(object);
    if (r.name.empty()) r.name = view.name();
    if (r.ns.empty()) r.ns = view.ns();
    return r;
  }
  Ref sub(std::string subresource_) const {
    Ref r = *this;
    r.subresource = std::move(subresource_);
    return r;
  }
};

struct List {
  std::vector<ObjectPtr> items;
  std::string resource_version;
  std::string continue_token;
  std::int64_t remaining = 0;
};

struct WriteOptions {
  bool dry_run = false;
  std::string field_manager;
  bool force = false;  // server-side apply: take ownership of conflicting fields
};

struct WatchEvent {
  using Type = api::EventType;
  Type type = Type::added;
  ObjectPtr object;
  // metadata.resourceVersion as a number, where the sender knows it without parsing the object;
  // else 0.
  std::int64_t revision = 0;
};

class WatchStream {
 public:
  virtual ~WatchStream() = default;
  // Returns at least one event, in order. After Code::expired the caller must relist. After any
  // other error it must start a new watch from the last resourceVersion seen.
  virtual Task<Result<std::vector<WatchEvent>>> next() = 0;
};

// One write of a batch.
struct Write : api::WriteRequest {
  Ref ref;  // create, update: the name may be empty (taken from the object)
};

class Client {
 public:
  virtual ~Client() = default;

  virtual Task<Result<ObjectPtr>> get(Ref ref) = 0;
  virtual Task<Result<List>> list(Ref ref, ListOptions options) = 0;
  virtual Task<Result<std::unique_ptr<WatchStream>>> watch(Ref ref, ListOptions options) = 0;

  // The object carries metadata.resourceVersion for compare-and-swap, as everywhere in the API. For
  // subresources (status, binding, eviction, scale) set ref.subresource.
  virtual Task<Result<ObjectPtr>> create(Ref ref, Value object,
                                         WriteOptions options = WriteOptions()) = 0;
  virtual Task<Result<ObjectPtr>> update(Ref ref, Value object,
                                         WriteOptions options = WriteOptions()) = 0;
  virtual Task<Result<ObjectPtr>> patch(Ref ref, api::PatchType type, Value patch,
                                        WriteOptions options = WriteOptions()) = 0;
  // Returns the object if it still exists. Otherwise returns its last state or a Status.
  virtual Task<Result<ObjectPtr>> remove(Ref ref, DeleteOptions options = DeleteOptions()) = 0;

  // Performs several writes, each with its own result. Writes to the same object keep their order.
  // In process, the batch shares one disk write.
  virtual Task<std::vector<Result<ObjectPtr>>> batch(std::vector<Write> writes) = 0;
};

// Commonly used resources. ref_of<T>() gives that of any built-in kind.
namespace resources {
inline const Ref kPods{"", "v1", "pods"};
inline const Ref kServices{"", "v1", "services"};
inline const Ref kNodes{"", "v1", "nodes"};
inline const Ref kNamespaces{"", "v1", "namespaces"};
inline const Ref kServiceAccounts{"", "v1", "serviceaccounts"};
inline const Ref kSecrets{"", "v1", "secrets"};
inline const Ref kConfigMaps{"", "v1", "configmaps"};
inline const Ref kEndpoints{"", "v1", "endpoints"};
inline const Ref kEvents{"", "v1", "events"};
inline const Ref kPersistentVolumeClaims{"", "v1", "persistentvolumeclaims"};
inline const Ref kEndpointSlices{"discovery.k8s.io", "v1", "endpointslices"};
inline const Ref kDeployments{"apps", "v1", "deployments"};
inline const Ref kReplicaSets{"apps", "v1", "replicasets"};
inline const Ref kStatefulSets{"apps", "v1", "statefulsets"};
inline const Ref kDaemonSets{"apps", "v1", "daemonsets"};
inline const Ref kControllerRevisions{"apps", "v1", "controllerrevisions"};
inline const Ref kJobs{"batch", "v1", "jobs"};
inline const Ref kCronJobs{"batch", "v1", "cronjobs"};
inline const Ref kReplicationControllers{"", "v1", "replicationcontrollers"};
inline const Ref kPersistentVolumes{"", "v1", "persistentvolumes"};
inline const Ref kResourceQuotas{"", "v1", "resourcequotas"};
inline const Ref kLeases{"coordination.k8s.io", "v1", "leases"};
inline const Ref kCustomResourceDefinitions{"apiextensions.k8s.io", "v1",
                                            "customresourcedefinitions"};
inline const Ref kPodDisruptionBudgets{"policy", "v1", "poddisruptionbudgets"};
}  // namespace resources

}  // namespace skiff::client
