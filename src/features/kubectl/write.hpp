// The write path of all verbs, and the messages about its results.
#pragma once

#include "targets.hpp"

namespace skiff::kubectl {

inline constexpr const char* kLastApplied = "kubectl.kubernetes.io/last-applied-configuration";

using api::WriteRequest;
WriteRequest creation_of(api::Value object);
WriteRequest update_to(api::Value object);
WriteRequest patch_with(api::PatchType type, api::Value patch);
WriteRequest deletion_with(api::DeleteOptions options);
// A patch with what differs between `original` and `modified`, which keeps concurrent changes to
// other fields. `current` is the stored object, if that is not `original`.
Result<WriteRequest> patch_between(const api::Resource& resource, const api::Value& original,
                                   const api::Value& modified, const api::Value* current = nullptr);

// --field-manager, or the name that kubectl has for the verb.
std::string field_manager_of(const Request& request);

// Sends a write as --dry-run, --validate and --field-manager ask, prints the server's warnings, and
// returns its response. Repeats it only if the server says so with Retry-After: after a lost
// connection, the write may have happened. A client dry run of a patch needs `target.object`.
Task<Result<api::Value>> send_write(Session* session, Target target, WriteRequest write,
                                    std::string other_manager = "");

// Sends what `plan` makes of `target.object`. After a conflict, reads the object and plans again,
// a limited number of times. An empty patch is not sent.
using WritePlan = std::function<Result<WriteRequest>(const api::Object& current)>;
Task<Result<api::Value>> send_planned(Session* session, Target target, WritePlan plan);

// Prints "pod/x OPERATION", or the object with -o.
void print_result(Session& session, const api::Value& object, const std::string& operation);
Task<Result<void>> write_and_print(Session* session, Target target, WriteRequest write,
                                   std::string operation);
// Creates an object of a known kind, with --namespace and --save-config.
Task<Result<api::Value>> create_object(Session* session, api::Value object);
Task<Result<void>> create_and_print(Session* session, api::Value object, std::string operation);

// Adds the last-applied-configuration annotation, which the next apply compares with.
api::Value with_last_applied(const Session& session, api::Value object);
// The same, but only with --save-config, or if the object already has the annotation.
api::Value with_saved_config(const Session& session, api::Value object);
// The object as the server sent it. Object::root() lacks the null fields.
api::Value document_of(const api::Object& object);
// " (dry run)", " (server dry run)" or "".
const char* dry_run_suffix(const Request& request);

}  // namespace skiff::kubectl
