// Admission: who else has a say in a write, between what the caller wants and what is committed
// ("Admission Control in Kubernetes"). The registry asks; the API server answers, from the rules of
// RBAC and by webhooks and policies.
//
// Everything runs on the registry's executor, once for every attempt of a write: another writer may
// have changed what the first answer was about.
#pragma once

#include "skiff/registry/registry.hpp"

namespace skiff::registry {

enum class Operation : std::uint8_t { create, update, remove, connect };

// One write, as admission sees it. Everything it points to outlives the call it is passed to.
struct AdmissionRequest {
  Operation operation = Operation::update;
  const Target* target = nullptr;           // as asked for; the name of a new object is in `object`
  const api::Resource* resource = nullptr;  // the kind that `object` and `old` are documents of
  const WriteContext* context = nullptr;
  Value* object = nullptr;                        // what is to be there afterwards; null on remove
  const Value* old = nullptr;                     // what is there now; null on create
  ObjectPtr before;                               // keeps `old`
  const DeleteOptions* delete_options = nullptr;  // of a remove
  // Lets the built-in plug-ins see `object` again, after others have changed it; may be empty.
  std::function<Result<void>()> readmit;

  const std::string& name() const {
    return target->name.empty() && object ? (*object)["metadata"]["name"].as_string()
                                          : target->name;
  }
  bool dry_run() const { return context->dry_run || (delete_options && delete_options->dry_run); }
};

class Admission {
 public:
  virtual ~Admission() = default;

  // Whether `user` may do this at all; `verb` is one of the API's ("get", "deletecollection", ...).
  // Asked for whoever speaks in the server's process (DirectClient); a request that came by HTTP
  // was asked about when it arrived. `options` is null except for list and watch. The arguments
  // outlive the call.
  virtual Task<Result<void>> authorize(const User* user, std::string_view verb,
                                       const Target* target, const ListOptions* options) = 0;

  // Checks the permissions that depend on the document as it will be committed. Called for every
  // write that changes something. Empty if an authorization webhook has to be called: the write
  // must then pass permit() before it is committed.
  virtual std::optional<Result<void>> try_permit(const AdmissionRequest& request) = 0;
  virtual Task<Result<void>> permit(const AdmissionRequest* request) = 0;

  // Whether somebody has to be asked about such a write: only then are the two below called.
  virtual bool asks(Operation operation, const Target& target) = 0;
  // May change request.object, and leaves it decoded and defaulted.
  virtual Task<Result<void>> mutate(AdmissionRequest request) = 0;
  // The same documents in the version `to`, by the webhook that the kind's definition names.
  virtual Task<Result<std::vector<Value>>> convert(api::ResourcePtr to,
                                                   std::vector<Value> documents) = 0;
  // Sees the finished document, after every check of the registry's own, and may refuse it.
  virtual Task<Result<void>> validate(AdmissionRequest request) = 0;
};

}  // namespace skiff::registry
