// Target selection and result messages, shared by the commands that modify objects.

#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;

bool is_client_dry_run(const Session& s) { return s.request.dry_run == DryRun::client; }

}  // namespace

const char* dry_run_suffix(const Request& r) {
  if (r.dry_run == DryRun::none) return "";
  return r.dry_run == DryRun::server ? " (server dry run)" : " (dry run)";
}

client::Ref ref_for(const Session& s, const api::Resource& r, const Value& object) {
  client::Ref ref = s.ref_of(r, api::ObjectView(object).name());
  const auto& ns = api::ObjectView(object).ns();
  if (r.namespaced) ref.ns = ns.empty() ? s.ns : ns;
  return ref;
}

client::WriteOptions write_options(const Session& s, std::string manager) {
  if (!s.request.options.field_manager.empty()) manager = s.request.options.field_manager;
  if (manager.empty()) manager = "kubectl-" + s.request.verb;
  return {.dry_run = s.request.dry_run == DryRun::server, .field_manager = std::move(manager)};
}

Task<Result<std::vector<Target>>> name_targets(Session* s, std::vector<std::string> arguments) {
  std::vector<Target> out;
  if (!s->request.files.empty()) {
    // cordon and drain pass the type themselves.
    if (!arguments.empty() && arguments.back() != "nodes")
      co_return bad_request("resource names cannot be combined with -f");
    SKIFF_CO_TRY(const auto documents, co_await find_manifests(s));
    for (const Value& document : documents) {
      const api::Resource* r = resource_of(*s, document);
      out.push_back({r, ref_for(*s, *r, document)});
    }
    co_return out;
  }
  SKIFF_CO_TRY(const auto names, co_await find_names(s, std::move(arguments)));
  if (names.empty()) {
    co_return bad_request("You must provide one or more resources by argument or filename.");
  }
  for (const NamedResource& n : names) {
    if (!n.name.empty()) {
      out.push_back({n.resource, s->ref_of(n)});
      continue;
    }
    if (!s->request.all && s->request.selector.empty() && s->request.field_selector.empty()) {
      co_return Error{Code::bad_request, "resource(s) were provided, but no name was specified"};
    }
    const client::ListOptions options{s->request.selector, s->request.field_selector};
    SKIFF_CO_TRY(const auto list, co_await s->client.list(s->ref_of(*n.resource), options));
    for (const ObjectPtr& object : list.items) {
      client::Ref ref = s->ref_of(*n.resource, object->name());
      ref.ns = object->ns();
      out.push_back({n.resource, std::move(ref), object});
    }
  }
  co_return out;
}

Task<Result<std::vector<Target>>> find_targets(Session* s, std::vector<std::string> arguments) {
  SKIFF_CO_TRY(auto targets, co_await name_targets(s, std::move(arguments)));
  for (Target& target : targets) {
    if (target.object) continue;
    SKIFF_CO_TRY(target.object, co_await s->client.get(target.ref));
  }
  co_return targets;
}

void print_result(Session& s, const api::Resource& r, const Value& object,
                  const std::string& operation) {
  if (s.request.output.empty()) {
    return print_out("{} {}{}\n", display_name(r, api::ObjectView(object).name()), operation,
                     dry_run_suffix(s.request));
  }
  const auto text = render(s.request.output, object, s.request.options.show_managed_fields);
  if (!text) return s.report_error(text.error());
  write_data(*text);
}

Task<Result<void>> patch_and_print(Session* s, Target target, api::PatchType type, Value patch,
                                   std::string operation) {
  Value after;
  if (is_client_dry_run(*s)) {
    after = target.object->root();
    if (type == api::PatchType::strategic && target.resource->type != nullptr) {
      SKIFF_CO_CHECK(api::strategic_merge_patch(*target.resource->type, after, patch));
    } else if (type == api::PatchType::json) {
      SKIFF_CO_CHECK(api::json_patch(after, patch));
    } else {
      api::merge_patch(after, patch);
    }
  } else {
    const client::WriteOptions options = write_options(*s);
    SKIFF_CO_TRY(const ObjectPtr patched,
                 co_await s->client.patch(target.ref, type, std::move(patch), options));
    after = patched->root();
  }
  if (operation == "patched" && after == target.object->root()) operation += " (no change)";
  print_result(*s, *target.resource, after, operation);
  co_return Result<void>();
}

Task<Result<Value>> write_object(Session* s, http::Method method, client::Ref ref, Value body,
                                 client::WriteOptions options, const char* media_type) {
  http::Query query;
  query.add("fieldManager", options.field_manager);
  if (options.dry_run) query.add("dryRun", "All");
  if (options.force) query.add("force", "true");
  const std::string& validation = s->request.field_validation;
  if (!validation.empty()) query.add("fieldValidation", validation);
  http::ClientRequest request{.method = method,
                              .url = client::path_of(ref) + "?" + query.to_string()};
  request.headers.add("Content-Type", media_type);
  request.body = api::to_json(body);
  SKIFF_CO_TRY(const auto response, co_await s->client.request(std::move(request)));
  for (const std::string_view warning : response.headers.all("Warning")) {  // 299 - "text"
    const auto text = api::parse_json(warning.substr(std::min(warning.find('"'), warning.size())));
    if (text) print_err("Warning: {}\n", text->as_string());
  }
  if (response.status >= 400) co_return client::error_from_response(response.status, response.body);
  co_return api::parse_stored_json(response.body);
}

Task<Result<void>> create_and_print(Session* s, Value object, std::string operation) {
  const api::Resource& r = *resource_of(*s, object);
  if (r.namespaced && !s->request.ns.empty() && api::ObjectView(object).ns().empty()) {
    api::edit<api::metav1::PartialObjectMetadata>(object).metadata().set_namespace(s->request.ns);
  }
  if (s->request.options.save_config) object = with_last_applied(*s, std::move(object));
  if (!is_client_dry_run(*s)) {
    client::Ref ref = ref_for(*s, r, object);
    ref.name.clear();
    const client::WriteOptions options = write_options(*s, "kubectl-create");
    SKIFF_CO_TRY(object,
                 co_await write_object(s, http::Method::post, ref, std::move(object), options));
  }
  print_result(*s, r, object, operation);
  co_return Result<void>();
}

}  // namespace skiff::kubectl
