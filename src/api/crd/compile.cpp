// Compiles a CustomResourceDefinition (CRD) into resource tables.
#include <deque>

#include "crd/custom.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/json_path.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/version_order.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

using apiextensionsv1::CustomResourceDefinition;
using apiextensionsv1::CustomResourceDefinitionVersion;

constexpr std::uint16_t kAllVerbs =
    kGet | kList | kWatch | kCreate | kUpdate | kPatch | kDelete | kDeleteCollection;
constexpr std::uint16_t kSubresourceVerbs = kGet | kUpdate | kPatch;

// Owns the data that a CRD's resources point to. Deques keep the addresses stable.
struct Definition {
  ObjectPtr document;  // without descriptions
  std::deque<std::string> texts;
  std::deque<std::vector<std::string_view>> names;
  std::deque<std::vector<Column>> columns;
  std::deque<std::vector<Subresource>> subresources;
  std::vector<const Resource*> versions;
  std::deque<Type> types;
  std::deque<CompiledCrd> kinds;
  std::deque<Resource> resources;

  CustomResourceDefinition crd() const { return CustomResourceDefinition(document->root()); }
  std::string_view keep(std::string text) { return texts.emplace_back(std::move(text)); }
  std::span<const std::string_view> keep_names(ListView<std::string> list) {
    std::vector<std::string_view>& out = names.emplace_back();
    for (const auto& name : list) out.emplace_back(name);
    return out;
  }
};

// Validation does not look at the defaults below additionalProperties.
Value pruned_default(const Value& schema, const Value& given) {
  Value value = given;
  return custom::prune_default(schema, value) ? value : given;
}

// Returns a compact copy of the schema without the descriptions of its fields. Its defaults are
// pruned, unless it is `in_metadata` of an embedded resource, whose fields it need not declare.
Value compact_schema(const Value& schema, bool in_metadata = false) {
  if (!schema.is_object()) return schema;
  std::vector<Member> out;
  out.reserve(schema.size());
  for (const Member& m : schema.members()) {
    if (m.name == "description") continue;
    if (m.name == "properties") {
      std::vector<Member> properties;
      properties.reserve(m.value.size());
      for (const Member& p : m.value.members()) {
        const bool is_metadata = p.name == "metadata" && custom::is_embedded(schema);
        properties.push_back({p.name, compact_schema(p.value, in_metadata || is_metadata)});
      }
      out.push_back({m.name, Value::object(std::move(properties))});
    } else if (m.name == "items" || m.name == "additionalProperties") {
      out.push_back({m.name, compact_schema(m.value, in_metadata)});
    } else if (m.name == "default" && !m.value.empty() && !in_metadata) {
      out.push_back({m.name, pruned_default(schema, m.value)});
    } else {
      out.push_back(m);
    }
  }
  return Value::object(std::move(out));
}

// A copy of `parent` without `field`, which one of its accessors returned.
template <class T>
Document<T> copy_without_field(T parent, View field) {
  Value out = Value::object();
  for (const Member& m : parent.json().members()) {
    if (&m.value != &field.json()) out.set(m.name, m.value);
  }
  return Document<T>(std::move(out));
}

// Keeps only the parts that the tables reference. Annotations may contain a full copy of the CRD.
// The schemas are never copied with their descriptions.
Value trim_definition(CustomResourceDefinition crd) {
  Value out;
  const auto trimmed = edit<CustomResourceDefinition>(out);
  trimmed.metadata()
      .set_uid(crd.uid())
      .set_resource_version(crd.resource_version())
      .set_generation(crd.generation());
  if (crd.deleting())
    trimmed.metadata().set_deletion_timestamp(crd.metadata().deletion_timestamp());
  trimmed.set_spec(copy_without_field(crd.spec(), crd.spec().versions()));
  // A name that conflicts with another CRD's is not served. The plural and kind cannot change.
  if (const auto accepted = crd.status().accepted_names(); !accepted.kind().empty()) {
    trimmed.spec().set_names(accepted);
    trimmed.spec()
        .names()
        .set_plural(crd.spec().names().plural())
        .set_kind(crd.spec().names().kind());
  }
  for (const auto given : crd.spec().versions()) {
    auto version = copy_without_field(given, given.schema());
    if (const auto schema = given.schema().open_apiv3_schema(); schema.is_set()) {
      version.edit().schema().set_open_apiv3_schema(
          Document<apiextensionsv1::JSONSchemaProps>(compact_schema(schema.json())));
    }
    trimmed.spec().versions().add(std::move(version));
  }
  return out;
}

const Value& preserve_all_schema() {
  static const Value kAnything =
      Value::object({{"type", "object"}, {"x-kubernetes-preserve-unknown-fields", true}});
  return kAnything;
}

std::span<const Field> type_and_object_meta_fields() {
  static const Field fields[] = {
      {.name = "apiVersion", .kind = Kind::string},
      {.name = "kind", .kind = Kind::string},
      {.name = "metadata",
       .kind = Kind::object,
       .type = find_type("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")}};
  return fields;
}

std::vector<std::string> members_of(std::string_view path) {
  const auto parsed = JsonPath::parse(path);
  return parsed ? parsed->members() : std::vector<std::string>();
}

// As upstream, only dots have a meaning in these paths. Empty if no object can be that deep.
std::vector<std::string> scale_members_of(std::string_view path) {
  if (!path.starts_with('.')) return {};
  const auto names = split(path.substr(1), '.');
  if (names.size() > kMaxObjectDepth) return {};
  return std::vector<std::string>(names.begin(), names.end());
}

std::span<const Column> columns_of(Definition& d, CustomResourceDefinitionVersion version) {
  std::vector<Column>& out = d.columns.emplace_back();
  out.push_back({.name = "Name",
                 .type = "string",
                 .format = "name",
                 .description = "Name must be unique within a namespace."});
  for (const auto c : version.additional_printer_columns()) {
    const auto& path = c.json_path();
    if (!JsonPath::parse(path)) break;
    std::string_view description = c.description();
    if (description.empty()) {
      description = d.keep("Custom resource definition column (in JSONPath format): " + path);
    }
    out.push_back({.name = c.name(),
                   .type = c.type(),
                   .format = c.format(),
                   .description = description,
                   .priority = static_cast<int>(c.priority()),
                   .json_path = path});
  }
  if (version.additional_printer_columns().empty()) {
    out.push_back({.name = "Age",
                   .type = "date",
                   .description = "How long ago the object was created.",
                   .json_path = ".metadata.creationTimestamp"});
  }
  return out;
}

std::span<const Subresource> subresources_of(Definition& d, CustomResourceDefinitionVersion version,
                                             std::string_view kind) {
  std::vector<Subresource>& out = d.subresources.emplace_back();
  const auto declared = version.subresources();
  if (declared.has_status()) {
    out.push_back(
        {.name = "status", .kind = kind, .type = &d.types.back(), .verbs = kSubresourceVerbs});
  }
  if (declared.has_scale()) {
    out.push_back({.name = "scale",
                   .group = "autoscaling",
                   .version = "v1",
                   .kind = "Scale",
                   .type = find_type("io.k8s.api.autoscaling.v1.Scale"),
                   .verbs = kSubresourceVerbs});
  }
  return out;
}

// Recommends the most preferred version, if that is newer.
std::string default_deprecation_warning(apiextensionsv1::CustomResourceDefinitionSpec spec,
                                        std::string_view deprecated) {
  std::string_view best = deprecated;
  for (const auto v : spec.versions()) {
    if (v.served() && !v.deprecated() && is_preferred_version(v.name(), best)) best = v.name();
  }
  const auto text = [&](std::string_view version) {
    return fmt::format("{}/{} {}", spec.group(), version, spec.names().kind());
  };
  return text(deprecated) + " is deprecated" + (best == deprecated ? "" : "; use " + text(best));
}

void add_kind(Definition& d, CustomResourceDefinitionVersion version) {
  const auto spec = d.crd().spec();
  const auto names = spec.names();
  CompiledCrd& k = d.kinds.emplace_back();
  k.list_kind = names.list_kind();
  if (k.list_kind.empty()) k.list_kind = d.keep(names.kind() + "List");
  const auto metadata = d.crd().metadata();
  k.spec_version = fmt::format("{}/{}", metadata.uid(), metadata.generation());
  const auto& revision = metadata.resource_version();
  std::from_chars(revision.begin(), revision.end(), k.revision);
  k.terminating = metadata.has_deletion_timestamp();
  if (version.deprecated()) {
    k.deprecation_warning = version.deprecation_warning();
    if (k.deprecation_warning.empty())
      k.deprecation_warning = default_deprecation_warning(spec, version.name());
  }
  const auto scale = version.subresources().scale();
  k.spec_replicas = scale_members_of(scale.spec_replicas_path());
  k.status_replicas = scale_members_of(scale.status_replicas_path());
  k.label_selector = scale_members_of(scale.label_selector_path());
  for (const auto f : version.selectable_fields()) {
    const auto& path = f.json_path();
    k.selectable.push_back({path.substr(path.starts_with('.') ? 1 : 0), members_of(path)});
  }
  if (spec.conversion().strategy() == apiextensionsv1::ConversionStrategyType::kWebhook) {
    k.conversion = &spec.conversion().json();
  }
}

void add_version(Definition& d, CustomResourceDefinitionVersion version) {
  const auto spec = d.crd().spec();
  const auto names = spec.names();
  const auto& group = spec.group();
  const auto& kind = names.kind();
  const auto schema = version.schema().open_apiv3_schema();

  Type& type = d.types.emplace_back();
  type.name = d.keep(definition_name(group, version.name(), kind));
  type.fields = type_and_object_meta_fields();
  type.schema = schema.is_set() ? &schema.json() : &preserve_all_schema();
  add_kind(d, version);

  Resource& r = d.resources.emplace_back();
  r.group = group;
  r.version = version.name();
  r.plural = names.plural();
  r.singular = names.singular();
  if (r.singular.empty()) r.singular = d.keep(lower(kind));
  r.kind = kind;
  r.namespaced = spec.scope() == apiextensionsv1::ResourceScope::kNamespaced;
  r.short_names = d.keep_names(names.short_names());
  r.categories = d.keep_names(names.categories());
  r.verbs = kAllVerbs;
  r.type = &type;
  r.columns = columns_of(d, version);
  r.subresources = subresources_of(d, version, kind);
  r.storage_group = group;
  r.custom = &d.kinds.back();
}

}  // namespace

std::string definition_name(std::string_view group, std::string_view version,
                            std::string_view kind) {
  std::string out;
  while (!group.empty()) {
    const auto dot = group.rfind('.');
    out += group.substr(dot == std::string_view::npos ? 0 : dot + 1);
    out += '.';
    group = dot == std::string_view::npos ? std::string_view() : group.substr(0, dot);
  }
  return out + std::string(version) + "." + std::string(kind);
}

Value crd_without_schemas(const Value& crd) {
  const CustomResourceDefinition given(crd);
  auto out = copy_without_field(given, given.spec());
  out.edit().set_spec(copy_without_field(given.spec(), given.spec().versions()));
  for (const auto version : given.spec().versions())
    out.edit().spec().versions().add(copy_without_field(version, version.schema()));
  return std::move(out).release();
}

Value schema_with_descriptions(const Resource& custom, std::string_view crd) {
  const ObjectPtr definition = Object::wrap(nullptr, crd);
  for (const auto version : CustomResourceDefinition(definition->root()).spec().versions()) {
    if (version.name() != custom.version) continue;
    const auto schema = version.schema().open_apiv3_schema();
    if (schema.is_set()) return schema.json();
  }
  return *custom.type->schema;
}

bool shadows_built_in(std::string_view group, std::string_view plural) {
  const Resource* built_in = storage_resource(group, plural);
  return built_in && built_in->allows(kDelete);
}

std::vector<ResourcePtr> compile_crd(const Value& crd) {
  const auto spec = CustomResourceDefinition(crd).spec();
  if (shadows_built_in(spec.group(), spec.names().plural())) return {};
  auto d = std::make_shared<Definition>();
  d->document = Object::make(trim_definition(CustomResourceDefinition(crd)));
  const auto versions = d->crd().spec().versions();
  const Resource* stored = nullptr;
  for (const auto v : versions) {
    add_version(*d, v);
    d->versions.push_back(&d->resources.back());
    if (v.storage()) stored = &d->resources.back();
  }
  const bool one_schema =
      std::ranges::all_of(versions, [&](auto v) { return v.schema() == versions[0].schema(); });
  std::vector<ResourcePtr> out;
  for (std::size_t i = 0; i < versions.size(); ++i) {
    d->kinds[i].stored = stored;
    d->kinds[i].versions = d->versions;
    d->kinds[i].one_schema = one_schema;
    if (stored) d->resources[i].storage_version = stored->version;
    if (versions[i].served()) out.emplace_back(&d->resources[i], d);
  }
  if (out.empty() && stored && stored->custom->terminating) out.emplace_back(stored, d);
  return out;
}

}  // namespace skiff::api
