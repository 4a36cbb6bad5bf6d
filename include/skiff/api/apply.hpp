// Server-side apply and field ownership (metadata.managedFields), as pure functions on documents.
//
// Every write has a field manager, which becomes the owner of the fields it changes. An apply
// request contains only the fields that its manager wants to own, and is merged into the live
// object. A field that the manager applied before and now omits is removed, unless another manager
// also owns it. Changing a field of another manager is a conflict unless the request is forced.
//
// Sources: "Server-Side Apply" in the Kubernetes documentation, KEP-555. Messages match upstream.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "skiff/api/value.hpp"

namespace skiff::api {

struct Type;  // schema.hpp

// The reason with which KindVersions::convert() interrupts a write for a result that takes time to
// get. The functions below return that error unchanged; the caller repeats them once it is there.
inline constexpr ErrorReason kConvertFirst{"ConvertFirst"};

// The versions of a kind. Other managers may have used a different version than the current
// request.
class KindVersions {
 public:
  virtual ~KindVersions() = default;
  // Returns the kind's type in `api_version` ("autoscaling/v2"), or null if it has no such version.
  virtual const Type* type(std::string_view api_version) const = 0;
  // Converts `doc` from one version to another.
  virtual Result<Value> convert(const Value& doc, std::string_view api_version) const = 0;
  // Whether convert() follows a CRD's strategy, and so may lose fields or violate the schema. The
  // version of every manager must then exist; otherwise managers of unknown versions are dropped.
  virtual bool converts_by_crd() const = 0;
};

// Describes a write: manager, time and document type. The viewed data must outlive the call.
struct FieldWrite {
  const Type* type = nullptr;    // type of the documents
  std::string_view kind;         // "Deployment"
  std::string_view api_version;  // version of the documents and the request: "apps/v1"
  std::string_view manager;      // "": unknown
  std::string_view subresource;  // "" or e.g. "status"
  std::string_view now;          // RFC 3339, whole seconds
  // Fields, including their children, that this request cannot set: "status", "metadata.labels".
  // The manager does not gain ownership of them.
  std::span<const std::string_view> ignored;
  // track_fields() returns the given list without adding this write. Any client can achieve that
  // with a second write.
  bool keep_given = false;
  const KindVersions* versions = nullptr;  // null if the kind has only this version
};

// Returns metadata.managedFields after a create, update or patch that turned `live` (null on
// create) into `doc` (decoded and defaulted), or nullopt if unchanged. `given` is the list sent by
// the client, or null. It first replaces the live list, so that clients can edit it; an empty one
// disables tracking until the next apply. Requests to a subresource cannot replace the list.
// As upstream, the result is empty if the conversion for a manager fails; `failure` tells why.
std::optional<std::string> track_fields(const FieldWrite& write, const Value* live,
                                        std::string_view managed_fields, const Value& given,
                                        const Value& doc, std::optional<Error>* failure = nullptr);

struct Applied {
  Value document;  // not yet defaulted
  std::string managed_fields;
};
// Returns the live document with `config` applied. `live` is null if the object does not exist.
// Fails with conflict if other managers own fields that would change (one "FieldManagerConflict"
// cause per field), and with bad_request or internal if `config` does not match the kind's schema.
// Fails with internal if the conversion for a manager does.
Result<Applied> apply_configuration(const FieldWrite& write, const Value* live,
                                    std::string_view managed_fields, const Value& config,
                                    bool force);

// Returns true if two managedFields lists differ at most in timestamps, as after a no-op apply.
bool equal_ignoring_timestamps(std::string_view managed_fields, std::string_view other);

}  // namespace skiff::api
