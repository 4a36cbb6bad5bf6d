// ValidatingAdmissionPolicy, MutatingAdmissionPolicy and their bindings. The CEL expressions are
// evaluated in process, from a cache that follows the store.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "admission/converter.hpp"
#include "admission/metrics.hpp"
#include "admission/write_matcher.hpp"
#include "authz/authorizer.hpp"
#include "skiff/api/cel.hpp"

namespace skiff::apiserver {

class Policies {
 public:
  Policies(registry::Registry& registry, Authorizer& authorizer, Converter& converter)
      : registry_(registry),
        authorizer_(authorizer),
        converter_(converter),
        mirror_(registry.store(), kAdmissionKeyPrefix) {}

  bool may_match(registry::Operation operation, const registry::Target& target);
  // One round. Both suspend only for a conversion or authorization webhook, or after much work.
  Task<Result<void>> mutate(const registry::AdmissionRequest* request, ReinvocationState* rounds);
  Task<Result<void>> validate(const registry::AdmissionRequest* request);

 private:
  struct Validation {
    api::cel::Program program;
    std::string message;
    std::optional<api::cel::Program> message_program;
    std::string reason;
  };
  struct Mutation {
    api::cel::Program program;
    bool json_patch = false;
  };
  struct Policy : WriteMatcher {
    std::string name;
    bool mutating = false;
    bool fails_closed = true;
    bool reinvoke_if_needed = false;
    std::string param_api_version;  // apiVersion and kind of parameters; empty: none
    std::string param_kind;
    std::vector<api::cel::Program> conditions;
    std::vector<api::cel::Variable> variables;
    std::vector<api::cel::Variable> audit_annotations;  // by key
    std::vector<Validation> validations;
    std::vector<Mutation> mutations;
  };
  struct Binding : WriteMatcher {
    std::string name;
    std::string policy;
    bool mutating = false;
    api::Value param_ref;
    api::Value actions;  // validationActions
  };
  // A policy that matches a write, with one binding and one parameter object.
  struct BoundPolicy {
    std::shared_ptr<const Policy> policy;
    std::shared_ptr<const Binding> binding;
    api::ResourcePtr resource;
    api::ObjectPtr params;
    // If set, it cannot be evaluated, and fails closed. `binding` is null if the policy is at
    // fault.
    std::string configuration_error;

    std::string description() const;  // for error messages
    Error denial(const registry::AdmissionRequest& request, Code code,
                 const std::string& reason) const;
  };
  struct PolicyDecisions;

  void refresh();
  void apply(const store::Item& item, bool erased);
  static Policy compile(const api::Value& doc, bool mutating);
  std::vector<BoundPolicy> matching_bindings(const registry::AdmissionRequest& request,
                                             bool mutating);
  Task<std::vector<BoundPolicy>> matching_policies(const registry::AdmissionRequest* request,
                                                   bool mutating);
  // Null if the policy has no paramKind.
  Result<api::ResourcePtr> parameter_resource(const Policy& policy) const;
  Task<Result<std::vector<api::ObjectPtr>>> parameters(
      const BoundPolicy* bound, const registry::AdmissionRequest* request) const;
  // Returns false if the policy's match conditions are not met.
  static Task<Result<bool>> apply_mutations(const BoundPolicy* bound,
                                            VersionedAttributes* versioned,
                                            RequestExpressions* expressions);
  static Task<void> run_validations(const BoundPolicy* bound, RequestExpressions* expressions,
                                    PolicyDecisions* decisions);

  registry::Registry& registry_;
  Authorizer& authorizer_;
  Converter& converter_;
  store::Mirror mirror_;
  AdmissionMetrics metrics_{*registry_.env().metrics};
  std::map<std::string, std::shared_ptr<const Policy>> policies_;  // by store key
  std::map<std::string, std::shared_ptr<const Binding>> bindings_;
};

}  // namespace skiff::apiserver
