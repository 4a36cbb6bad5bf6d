// The admission control interface ("Admission Control in Kubernetes"). The registry calls it before
// committing a write; the API server implements it with RBAC, webhooks and admission policies.
//
// All calls run on the registry's executor and are repeated for each attempt of a write, because a
// concurrent writer may have changed the object.
#pragma once

#include "skiff/api/helpers/views.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::registry {

enum class Operation : std::uint8_t { create, update, remove, connect };

// One write, as admission sees it. Everything it points to outlives the call it is passed to.
struct AdmissionRequest {
  Operation operation = Operation::update;
  const Target* target = nullptr;           // as requested; a new object's name is in `object`
  const api::Resource* resource = nullptr;  // the kind of `object` and `old`
  const WriteContext* context = nullptr;
  Value* object = nullptr;                        // the new object; null on remove
  const Value* old = nullptr;                     // the existing object; null on create
  ObjectPtr before;                               // keeps `old` alive
  const DeleteOptions* delete_options = nullptr;  // set on remove
  // Reinvokes the built-in plugins after `object` has been mutated; may be empty.
  std::function<Result<void>()> readmit;

  const std::string& name() const {
    return target->name.empty() && object ? api::object_meta(object).name() : target->name;
  }
  bool dry_run() const { return context->dry_run || (delete_options && delete_options->dry_run); }
};

class Admission {
 public:
  virtual ~Admission() = default;

  // Checks whether `user` may perform `verb`, an API verb ("get", "deletecollection", ...). Called
  // for in-process clients (DirectClient); HTTP requests are authorized on arrival. `options` is
  // null except for list and watch. The arguments must outlive the call.
  virtual Task<Result<void>> authorize(const User* user, std::string_view verb,
                                       const Target* target, const ListOptions* options) = 0;

  // Checks the permissions that depend on the document as it will be committed. Called for every
  // write that changes something. Empty if an authorization webhook has to be called: the write
  // must then pass permit() before it is committed.
  virtual std::optional<Result<void>> try_permit(const AdmissionRequest& request) = 0;
  virtual Task<Result<void>> permit(const AdmissionRequest* request) = 0;

  // Returns true if dynamic admission applies to such a write. mutate() and validate() are called
  // only then.
  virtual bool has_hooks(Operation operation, const Target& target) = 0;
  // May change request.object, and leaves it decoded and defaulted.
  virtual Task<Result<void>> mutate(AdmissionRequest request) = 0;
  // Converts documents to the version `to` with the CRD's conversion webhook.
  virtual Task<Result<std::vector<Value>>> convert(api::ResourcePtr to,
                                                   std::vector<Value> documents) = 0;
  // Runs validating admission on the final document, after the registry's own validation.
  virtual Task<Result<void>> validate(AdmissionRequest request) = 0;
};

}  // namespace skiff::registry
