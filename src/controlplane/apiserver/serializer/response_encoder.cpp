#include "serializer/response_encoder.hpp"

#include "printers/printers.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::apiserver {
namespace {

namespace scan = registry::scan;
using api::Value;
using registry::ItemPtr;

// A string that grows by doubling, or is copied once more, needs twice its size.
void charge_output(std::size_t bytes) { StepLimit::charge(2 * bytes); }

std::string list_metadata(const registry::Listing& listing) {
  api::Document<api::metav1::ListMeta> metadata;
  metadata.edit()
      .set_resource_version(fmt::to_string(listing.revision))
      .set_continue(api::omit_empty(listing.continue_token))
      .set_remaining_item_count(listing.remaining);
  return api::to_json(metadata.json());
}

std::string object_prefix(std::string_view kind, std::string_view api_version,
                          std::string_view metadata) {
  std::string out = R"({"kind":)";
  api::append_json(out, Value(kind));
  out += R"(,"apiVersion":)";
  api::append_json(out, Value(api_version));
  out += R"(,"metadata":)";
  out += metadata;
  return out;
}

std::string list_kind(const api::Resource& resource) {
  if (resource.custom) return std::string(resource.custom->list_kind);
  return std::string(resource.kind) + "List";
}

// The prefix to strip from list items: kind and apiVersion, which encode() writes first and the
// list already states. Custom resources keep them, as upstream.
std::string type_meta_prefix(const api::Resource& resource) {
  if (resource.custom) return "{";
  return R"({"kind":")" + std::string(resource.kind) + R"(","apiVersion":")" +
         api::api_version_of(resource) + R"(",)";
}

void append_partial(std::string& out, const Form& form, std::string_view object) {
  const std::string_view metadata = scan::find(object, {"metadata"});
  charge_output(metadata.size());
  out +=
      object_prefix("PartialObjectMetadata", form.meta_version, metadata.empty() ? "{}" : metadata);
  out += '}';
}

void append_columns(std::string& out, const api::Resource& resource) {
  out += R"("columnDefinitions":[)";
  for (const api::Column& c : columns_of(resource)) {
    if (out.back() != '[') out += ',';
    api::Document<api::metav1::TableColumnDefinition> column;
    column.edit().set_name(c.name).set_type(c.type).set_format(c.format);
    column.edit().set_description(c.description).set_priority(c.priority);
    api::append_json(out, column.json());
  }
  out += "],";
}

void append_row(std::string& out, const ResponseFormat& format, const ItemPtr& item) {
  // The decoded object that readers share belongs to the event loop.
  const api::ObjectPtr object =
      is_on_worker() ? api::Object::wrap(item, item->value) : registry::object_of(item);
  Cells cells = cells_of(*format.resource, object->root(), format.now);
  cells.resize(columns_of(*format.resource).size());
  out += R"({"cells":[)";
  for (std::size_t i = 0; i < cells.size(); ++i) {
    if (i != 0) out += ',';
    charge_output(cells[i].footprint());
    api::append_json(out, cells[i]);
  }
  out += ']';
  if (format.include != IncludeObject::none) {
    out += R"(,"object":)";
    if (format.include == IncludeObject::object) {
      charge_output(item->value.size());
      out += item->value;
    } else {
      append_partial(out, format.form, item->value);
    }
  }
  out += '}';
}

std::string table(const ResponseFormat& format, std::string_view metadata,
                  const std::vector<ItemPtr>& items, bool with_columns) {
  std::string out = object_prefix("Table", format.form.meta_version, metadata);
  out += ',';
  if (with_columns) append_columns(out, *format.resource);
  if (!with_columns) out += R"("columnDefinitions":null,)";
  out += R"("rows":[)";
  for (std::size_t i = 0; i < items.size(); ++i) {
    if (i != 0) out += ',';
    append_row(out, format, items[i]);
  }
  out += "]}";
  return out;
}

std::string object_table(const ResponseFormat& format, const ItemPtr& item, bool with_columns) {
  const std::string revision = scan::text(scan::find(item->value, {"metadata", "resourceVersion"}));
  api::Document<api::metav1::ListMeta> metadata;
  metadata.edit().set_resource_version(revision);
  return table(format, api::to_json(metadata.json()), {item}, with_columns);
}

http::Buffers owned_buffers(std::string text) { return {http::Buffer(std::move(text))}; }

std::string_view without_type_meta(std::string_view object, std::string_view type_prefix) {
  return object.starts_with(type_prefix) ? object.substr(type_prefix.size()) : object.substr(1);
}

Error wrong_shape() {
  return {Code::not_acceptable,
          "only the following media types are accepted: application/json, application/yaml, "
          "application/json;as=Table;g=meta.k8s.io;v=v1, "
          "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"};
}

}  // namespace

http::Buffers encode_as(const Form& form, http::Buffers json) {
  if (form.encoding == Encoding::json && !form.pretty) return json;
  charge_output(2 * http::total_size(json));  // the input and the output
  const auto parsed = api::parse_json(http::join(json), {.max_bytes = SIZE_MAX});
  if (!parsed) return json;
  if (form.encoding == Encoding::yaml) return owned_buffers(api::to_yaml(*parsed));
  if (form.encoding == Encoding::protobuf) {
    const api::metav1::TypeMeta meta(*parsed);
    const api::Type* type = protobuf::type_of(meta.api_version(), meta.kind());
    return type ? owned_buffers(protobuf::write_body(*type, *parsed)) : http::Buffers();
  }
  return owned_buffers(api::to_json(*parsed, 2) + "\n");
}

Result<http::Buffers> encode_body(const ResponseFormat& format, const ItemPtr& item) {
  switch (format.form.shape) {
    case Shape::object:
      return encode_as(format.form, {http::Buffer(item, item->value), http::Buffer::literal("\n")});
    case Shape::table:
      if (!format.resource) return wrong_shape();
      return encode_as(format.form, owned_buffers(object_table(format, item, true)));
    case Shape::partial: {
      std::string out;
      append_partial(out, format.form, item->value);
      return encode_as(format.form, owned_buffers(std::move(out)));
    }
    case Shape::partial_list:
      return wrong_shape();
  }
  return wrong_shape();
}

namespace {

// Object by object, so that a long list is never in memory as one document.
http::Buffers protobuf_list(const ResponseFormat& format, const registry::Listing& listing,
                            std::string_view metadata) {
  const bool partial = format.form.shape != Shape::object;
  const std::string api_version =
      partial ? std::string(format.form.meta_version) : api::api_version_of(*format.resource);
  const std::string kind = partial ? "PartialObjectMetadata" : std::string(format.resource->kind);
  const api::Type* type = partial ? protobuf::type_of(api_version, kind) : format.resource->type;
  std::vector<std::string> items;
  items.reserve(listing.items.size());
  for (const ItemPtr& item : listing.items) {
    const auto doc = api::parse_json(item->value, {.max_bytes = SIZE_MAX});
    if (!doc) continue;
    items.push_back(protobuf::write_message(*type, *doc));
    charge_output(items.back().size());
  }
  const auto list_meta = api::parse_json(metadata);
  return owned_buffers(protobuf::write_list(api_version, kind + "List", *list_meta, items));
}

}  // namespace

Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::Listing& listing) {
  const std::string metadata = list_metadata(listing);
  if (format.form.encoding == Encoding::protobuf) return protobuf_list(format, listing, metadata);
  if (format.form.shape == Shape::table) {
    return encode_as(format.form, owned_buffers(table(format, metadata, listing.items, true)));
  }
  if (format.form.shape == Shape::partial_list || format.form.shape == Shape::partial) {
    std::string out =
        object_prefix("PartialObjectMetadataList", format.form.meta_version, metadata);
    out += R"(,"items":[)";
    for (std::size_t i = 0; i < listing.items.size(); ++i) {
      if (i != 0) out += ',';
      append_partial(out, format.form, listing.items[i]->value);
    }
    out += "]}";
    return encode_as(format.form, owned_buffers(std::move(out)));
  }
  http::Buffers out;
  out.reserve(2 * listing.items.size() + 2);
  out.emplace_back(
      object_prefix(list_kind(*format.resource), api::api_version_of(*format.resource), metadata) +
      R"(,"items":[)");
  const std::string type_prefix = type_meta_prefix(*format.resource);
  for (std::size_t i = 0; i < listing.items.size(); ++i) {
    out.push_back(http::Buffer::literal(i == 0 ? "{" : ",{"));
    out.emplace_back(listing.items[i], without_type_meta(listing.items[i]->value, type_prefix));
  }
  out.push_back(http::Buffer::literal("]}\n"));
  return encode_as(format.form, std::move(out));
}

http::Buffers encode_event_object(const ResponseFormat& format, const registry::WatchEvent& event,
                                  bool with_columns) {
  const bool bookmark = event.type == registry::WatchEvent::Type::bookmark;
  if (format.form.shape == Shape::table) {
    if (!bookmark) return owned_buffers(object_table(format, event.item, with_columns));
    // A bookmark's object may not be printable: only its version counts.
    const std::string_view metadata = scan::find(event.item->value, {"metadata"});
    std::string out = object_prefix("Table", format.form.meta_version, metadata);
    out += R"(,"columnDefinitions":null,"rows":[{"cells":null,"object":)";
    append_partial(out, format.form, event.item->value);
    return owned_buffers(out + "}]}");
  }
  if (format.form.shape == Shape::object) return {http::Buffer(event.item, event.item->value)};
  std::string out;
  append_partial(out, format.form, event.item->value);
  return owned_buffers(std::move(out));
}

Result<IncludeObject> parse_include(std::string_view text) {
  if (text.empty() || text == "Metadata") return IncludeObject::metadata;
  if (text == "None") return IncludeObject::none;
  if (text == "Object") return IncludeObject::object;
  return Error{Code::bad_request, "unrecognized includeObject value: \"" + std::string(text) +
                                      "\"; it must be None, Metadata or Object"};
}

}  // namespace skiff::apiserver
