#include "serializer/response_encoder.hpp"

#include "printers/printers.hpp"
#include "serializer/protobuf.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::apiserver {
namespace {

namespace scan = registry::scan;
using api::Value;
using registry::ItemPtr;

// A string that grows by doubling, or is copied once more, needs twice its size.
void charge_output(std::size_t bytes) { StepLimit::charge(2 * bytes); }

// As upstream, a list of custom resources has `continue` even if that is empty.
Value list_metadata(const registry::Listing& listing, bool custom) {
  Value metadata;
  api::edit<api::metav1::ListMeta>(metadata)
      .set_resource_version(fmt::to_string(listing.revision))
      .set_continue(custom ? listing.continue_token : api::omit_empty(listing.continue_token))
      .set_remaining_item_count(listing.remaining);
  return metadata;
}

std::string object_prefix(std::string_view kind, std::string_view api_version,
                          std::string_view metadata) {
  std::string out = R"({"kind":)";
  api::append_json_string(out, kind);
  out += R"(,"apiVersion":)";
  api::append_json_string(out, api_version);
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

std::string_view metadata_text(const ItemPtr& item) {
  const api::ObjectPtr held = scan::held_object(*item);
  const auto metadata = held ? held->metadata_json() : scan::find(item->value, {"metadata"});
  return metadata.empty() ? "{}" : metadata;
}

constexpr std::string_view kPartial = "PartialObjectMetadata";

std::string partial_json(const Form& form, const ItemPtr& item) {
  return object_prefix(kPartial, form.meta_version, metadata_text(item)) + '}';
}

// For PartialObjectMetadata, the rest of a large object is never read.
api::ObjectPtr shaped_object(const Form& form, const ItemPtr& item) {
  if (form.shape == Shape::object) return registry::object_of(item);
  const auto json = std::make_shared<const std::string>(partial_json(form, item));
  return api::Object::wrap(json, *json);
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

http::Buffers table(const ResponseFormat& format, const Value& metadata,
                    std::span<const ItemPtr> items, bool with_columns) {
  const auto cells_of = printer_of(*format.resource);
  const std::size_t columns = columns_of(*format.resource).size();
  const bool partial = format.include == IncludeObject::metadata;
  const std::string prefix = partial ? object_prefix(kPartial, format.form.meta_version, "") : "";
  http::Buffers out;
  out.reserve(2 * items.size() + 1);
  std::string text = object_prefix("Table", format.form.meta_version, api::to_json(metadata)) + ',';
  if (with_columns) append_columns(text, *format.resource);
  text += with_columns ? R"("rows":[)" : R"("columnDefinitions":null,"rows":[)";
  for (const ItemPtr& item : items) {
    const api::ObjectPtr object = registry::object_of(item);
    Cells cells = cells_of(object->root(), format.now);
    cells.resize(columns);
    const std::size_t before = text.size();
    text += &item == items.data() ? R"({"cells":)" : R"(,{"cells":)";
    api::append_json(text, Value::array(std::move(cells)));
    if (const auto conditions = row_conditions(*format.resource, object->root());
        !conditions.empty())
      text.append(R"(,"conditions":)").append(conditions);
    charge_output(text.size() - before);
    if (format.include != IncludeObject::none) {
      out.emplace_back(text.append(R"(,"object":)").append(prefix));
      out.emplace_back(item, partial ? metadata_text(item) : object->json());
      text = partial ? "}" : "";
    }
    text += format.include == IncludeObject::none ? R"(,"object":null})" : "}";
  }
  out.emplace_back(std::move(text) + "]}");
  return out;
}

// As protobuf if `format` asks for it, and otherwise as compact JSON.
http::Buffers encode_object(const ResponseFormat& format, const ItemPtr& item, bool with_columns) {
  const Form& form = format.form;
  if (form.encoding == Encoding::protobuf) return protobuf::write_body(shaped_object(form, item));
  if (form.shape == Shape::object) return {http::Buffer(item, item->value)};
  if (form.shape != Shape::table) return {partial_json(form, item)};
  const api::ObjectPtr object = registry::object_of(item);
  api::Document<api::metav1::ListMeta> metadata;
  metadata.edit().set_resource_version(std::string_view(object->resource_version()));
  return table(format, metadata.json(), {&item, 1}, with_columns);
}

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
  const auto text = std::make_shared<const std::string>(http::join(json));
  if (form.encoding == Encoding::protobuf)
    return protobuf::write_body(api::Object::wrap(text, *text));
  const auto parsed = api::parse_stored_json(*text);
  if (!parsed) return json;
  if (form.encoding == Encoding::yaml) return {api::to_yaml(*parsed)};
  return {api::to_json(*parsed, 2) + "\n"};
}

Result<http::Buffers> encode_body(const ResponseFormat& format, const ItemPtr& item) {
  const Form& form = format.form;
  if (form.shape == Shape::partial_list) return wrong_shape();
  if (form.shape == Shape::table && !format.resource) return wrong_shape();
  if (form.encoding == Encoding::protobuf) return encode_object(format, item, true);
  if (form.shape != Shape::object) return encode_as(form, encode_object(format, item, true));
  return encode_as(form, {http::Buffer(item, item->value), http::Buffer::literal("\n")});
}

Result<http::Buffers> encode_body(const ResponseFormat& format, const registry::Listing& listing) {
  const Form& form = format.form;
  const api::Resource& resource = *format.resource;
  const std::vector<ItemPtr>& items = listing.items;
  if (form.shape == Shape::partial) return wrong_shape();
  const Value metadata = list_metadata(listing, resource.custom && form.shape == Shape::object);
  if (form.shape == Shape::table) return encode_as(form, table(format, metadata, items, true));
  const bool partial = form.shape != Shape::object;
  const std::string version = partial ? std::string(form.meta_version) : api_version_of(resource);
  if (form.encoding == Encoding::protobuf) {
    const auto object_at = [&](std::size_t i) {
      api::ObjectPtr held = scan::held_object(*items[i]);
      return held ? std::move(held) : shaped_object(form, items[i]);
    };
    return protobuf::write_list(version, partial ? kPartial : resource.kind, metadata, items.size(),
                                object_at);
  }
  const std::string kind = partial ? "PartialObjectMetadataList" : list_kind(resource);
  http::Buffers out;
  out.reserve(2 * items.size() + 2);
  out.emplace_back(object_prefix(kind, version, api::to_json(metadata)) + R"(,"items":[)");
  if (partial) {
    const std::string prefix = object_prefix(kPartial, version, "");
    const http::Buffer first(prefix), next("}," + prefix);
    for (const ItemPtr& item : items) {
      out.push_back(out.size() == 1 ? first : next);
      out.emplace_back(item, metadata_text(item));
    }
    out.push_back(http::Buffer::literal(items.empty() ? "]}" : "}]}"));
    return encode_as(form, std::move(out));
  }
  const std::string type_prefix = type_meta_prefix(resource);
  for (const ItemPtr& item : items) {
    out.push_back(http::Buffer::literal(out.size() == 1 ? "{" : ",{"));
    out.emplace_back(item, without_type_meta(item->value, type_prefix));
  }
  out.push_back(http::Buffer::literal("]}\n"));
  return encode_as(form, std::move(out));
}

http::Buffers encode_event_object(const ResponseFormat& format, const registry::WatchEvent& event,
                                  bool with_columns) {
  if (format.form.shape != Shape::table || event.type != registry::WatchEvent::Type::bookmark) {
    return encode_object(format, event.item, with_columns);
  }
  // A bookmark's object may not be printable: only its version counts.
  return {object_prefix("Table", format.form.meta_version, metadata_text(event.item)) +
          R"(,"columnDefinitions":null,"rows":[{"cells":null,"object":)" +
          partial_json(format.form, event.item) + "}]}"};
}

Result<IncludeObject> parse_include(std::string_view text) {
  if (text.empty() || text == "Metadata") return IncludeObject::metadata;
  if (text == "None") return IncludeObject::none;
  if (text == "Object") return IncludeObject::object;
  return Error{Code::bad_request, "unrecognized includeObject value: \"" + std::string(text) +
                                      "\"; it must be None, Metadata or Object"};
}

}  // namespace skiff::apiserver
