#include "write.hpp"

#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"

namespace skiff::kubectl {
namespace {

using api::PatchType;
using api::Value;
using api::metav1::PartialObjectMetadata;

Result<Value> simulate_write(const Target& target, const WriteRequest& write) {
  if (write.type != WriteRequest::Type::patch) return write.object;
  Value out = document_of(*target.object);
  if (write.patch_type == PatchType::json) {
    SKIFF_CHECK(api::json_patch(out, write.object));
  } else if (write.patch_type == PatchType::merge) {
    api::merge_patch(out, write.object);
  } else if (target.resource->type != nullptr) {
    SKIFF_CHECK(api::strategic_merge_patch(*target.resource->type, out, write.object));
  } else {
    return bad_request("custom resources take no strategic merge patch; use --type=merge");
  }
  return out;
}

const char* content_type_of(const WriteRequest& write) {
  if (write.type != WriteRequest::Type::patch) return "application/json";
  if (write.patch_type == PatchType::json) return "application/json-patch+json";
  if (write.patch_type == PatchType::merge) return "application/merge-patch+json";
  if (write.patch_type == PatchType::apply) return "application/apply-patch+yaml";
  return "application/strategic-merge-patch+json";
}

http::ClientRequest http_request_of(const Request& r, client::Ref ref, WriteRequest write,
                                    const std::string& manager) {
  http::ClientRequest out{.timeout = 90s};  // the server answers a slow request after 60 s
  out.headers.add("Content-Type", content_type_of(write));
  http::Query query;
  switch (write.type) {
    case WriteRequest::Type::create:
      out.method = http::Method::post;
      if (!ref.subresource.empty()) break;
      ref.name.clear();
      // The output of `get` has one, and the server refuses it in a new object.
      api::edit<PartialObjectMetadata>(write.object).metadata().clear_resource_version();
      break;
    case WriteRequest::Type::update:
      out.method = http::Method::put;
      break;
    case WriteRequest::Type::patch:
      out.method = http::Method::patch;
      if (write.patch_type == PatchType::apply && r.options.force_conflicts)
        query.add("force", "true");
      break;
    case WriteRequest::Type::remove:
      out.method = http::Method::delete_;
      out.url = client::path_of(ref);
      write.delete_options.dry_run = r.dry_run == DryRun::server;
      out.body = api::to_json(client::delete_body(write.delete_options));
      return out;
  }
  query.add("fieldManager", manager);
  if (r.dry_run == DryRun::server) query.add("dryRun", "All");
  if (!r.field_validation.empty()) query.add("fieldValidation", r.field_validation);
  out.url = client::path_of(ref) + "?" + query.to_string();
  out.body = api::to_json(write.object);
  return out;
}

}  // namespace

WriteRequest creation_of(Value object) {
  return {.type = WriteRequest::Type::create, .object = std::move(object)};
}

WriteRequest update_to(Value object) {
  return {.type = WriteRequest::Type::update, .object = std::move(object)};
}

WriteRequest patch_with(PatchType type, Value patch) {
  return {.type = WriteRequest::Type::patch, .object = std::move(patch), .patch_type = type};
}

WriteRequest deletion_with(api::DeleteOptions options) {
  return {.type = WriteRequest::Type::remove, .delete_options = std::move(options)};
}

Result<WriteRequest> patch_between(const api::Resource& r, const Value& original,
                                   const Value& modified, const Value* current) {
  const Value& stored = current != nullptr ? *current : original;
  if (r.type == nullptr) {
    return patch_with(PatchType::merge,
                      api::create_three_way_merge_patch(original, modified, stored));
  }
  SKIFF_TRY(Value patch,
            api::create_three_way_strategic_patch(*r.type, original, modified, stored));
  return patch_with(PatchType::strategic, std::move(patch));
}

std::string field_manager_of(const Request& r) {
  if (!r.options.field_manager.empty()) return r.options.field_manager;
  const bool is_undo = r.verb == "rollout" && r.arguments[0] == "undo";
  if (is_undo || r.options.server_side ||
      lists_verb("certificate cordon debug drain scale uncordon", r.verb)) {
    return "kubectl";
  }
  return lists_verb("apply diff", r.verb) ? "kubectl-client-side-apply" : "kubectl-" + r.verb;
}

Task<Result<Value>> send_write(Session* s, Target target, WriteRequest write, std::string manager) {
  constexpr int kMaxRetries = 10;
  // Without a name, the path is that of the whole collection.
  if (write.type != WriteRequest::Type::create || !target.ref.subresource.empty()) {
    SKIFF_CO_CHECK(check_object_name(target.ref.name));
  }
  if (s->request.dry_run == DryRun::client) co_return simulate_write(target, write);
  if (manager.empty()) manager = field_manager_of(s->request);
  const auto request = http_request_of(s->request, target.ref, std::move(write), manager);
  for (int retries = 0;; ++retries) {
    SKIFF_CO_TRY(const auto response, co_await s->client.request(request));
    print_warnings(*s, response.headers);
    if (response.status / 100 == 2) co_return api::parse_stored_json(response.body);
    const auto delay = parse_integer<std::uint16_t>(response.headers.get("Retry-After"));
    if (!delay || retries == kMaxRetries || (response.status != 429 && response.status < 500)) {
      co_return client::error_from_response(response.status, response.body);
    }
    co_await s->env.clock->sleep_for(std::chrono::seconds(*delay));
  }
}

Task<Result<Value>> send_planned(Session* s, Target target, WritePlan plan) {
  constexpr int kMaxRetries = 5;
  for (int retries = 0;; ++retries) {
    SKIFF_CO_TRY(WriteRequest write, plan(*target.object));
    if (write.object.empty()) co_return document_of(*target.object);
    auto result = co_await send_write(s, target, std::move(write));
    if (result || result.error().code != Code::conflict || retries == kMaxRetries) co_return result;
    if (retries > 0) co_await s->env.clock->sleep_for(1s);
    // The right to approve does not include that to read through the subresource.
    const client::Ref ref = target.ref.subresource == "approval" ? target.ref.sub("") : target.ref;
    SKIFF_CO_TRY(target.object, co_await s->client.get(ref));
  }
}

void print_result(Session& s, const Value& object, const std::string& operation) {
  const std::string& format = s.request.output;
  const auto text =
      render(format.empty() ? "name" : format, object, s.request.options.show_managed_fields);
  if (!s.check(text)) return;
  if (format.empty())
    return print_out("{} {}{}\n", trim(*text), operation, dry_run_suffix(s.request));
  if (std::exchange(s.printed_result, true) && format == "yaml") write_data("---\n");
  write_data(*text);
}

Task<Result<void>> write_and_print(Session* s, Target target, WriteRequest write,
                                   std::string operation) {
  SKIFF_CO_TRY(const Value object, co_await send_write(s, std::move(target), std::move(write)));
  print_result(*s, object, operation);
  co_return Result<void>();
}

Task<Result<Value>> create_object(Session* s, Value object) {
  const Target target = target_of(*s, object);
  if (target.resource->namespaced && !s->request.ns.empty()) {
    api::edit<PartialObjectMetadata>(object).metadata().set_namespace(target.ref.ns);
  }
  return send_write(s, target, creation_of(with_saved_config(*s, std::move(object))));
}

Task<Result<void>> create_and_print(Session* s, Value object, std::string operation) {
  SKIFF_CO_TRY(const Value created, co_await create_object(s, std::move(object)));
  print_result(*s, created, operation);
  co_return Result<void>();
}

// The text is what kubectl writes, so that neither program sees a change in the other's annotation.
// `diff` leaves the annotation as it is.
Value with_last_applied(const Session& s, Value object) {
  const auto metadata = api::edit<PartialObjectMetadata>(object).metadata();
  metadata.annotations().erase(kLastApplied);
  // As in kubectl, the recorded object always has the map, even if it is empty.
  const Value empty = Value::object();
  if (!metadata.view().annotations().is_set())
    metadata.set_annotations(api::MapView<std::string>(empty));
  if (s.request.verb != "diff") metadata.annotations().set(kLastApplied, go_json(object) + "\n");
  return object;
}

Value with_saved_config(const Session& s, Value object) {
  const bool has_one = !api::ObjectView(object).annotations()[kLastApplied].empty();
  return has_one || s.request.options.save_config ? with_last_applied(s, std::move(object))
                                                  : object;
}

Value document_of(const api::Object& object) {
  Result<Value> parsed = api::parse_stored_json(object.json());
  if (!parsed) return object.root();
  return std::move(*parsed);
}

const char* dry_run_suffix(const Request& r) {
  if (r.dry_run == DryRun::none) return "";
  return r.dry_run == DryRun::server ? " (server dry run)" : " (dry run)";
}

}  // namespace skiff::kubectl
