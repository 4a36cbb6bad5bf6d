// Encodes documents as Kubernetes protobuf. Only members that are present are written: as in JSON,
// Go decodes absent fields as zero.
#include <algorithm>

#include "serializer/protobuf.hpp"
#include "serializer/protobuf_writer.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/step_limit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::protobuf {
namespace {

using api::Field;
using api::Kind;
using api::Type;
using api::Value;

class DocumentWriter {
 public:
  explicit DocumentWriter(Writer& out) : out_(out) { present_.reserve(64); }

  void object(const Type& type, api::ObjectPtr object) {
    object_ = std::move(object);
    metadata_ = &object_->metadata();
    managed_ = &object_->managed_entries();
    fields(type, object_->root());
  }

  // Writes the members in the schema's order. Most have that order already, so the search for a
  // member's field starts after the previous one.
  void fields(const Type& type, const Value& doc) {
    const std::size_t begin = present_.size();
    const Field* next = type.fields.data();
    const auto add = [&](std::string_view name, const Value& v) {
      const Field* f = find_field(type, next, [&](const Field& c) { return c.name == name; });
      if (f == nullptr) return;
      next = f + 1;
      if (f->number == 0 || v.is_null()) return;
      present_.push_back({f, &v});
      for (std::size_t i = present_.size() - 1; i > begin && present_[i - 1].field > f; --i) {
        std::swap(present_[i - 1], present_[i]);
      }
    };
    for (const api::Member& m : doc.members()) add(m.name, m.value);
    if (&doc == metadata_) add("managedFields", *managed_);
    members(begin, present_.size(), 0);
    present_.resize(begin);
  }

 private:
  struct Present {
    const Field* field;
    const Value* value;
  };

  // Writes a range of `present_`. `level`: how many embedded structs are open.
  void members(std::size_t begin, std::size_t end, unsigned level) {
    while (begin < end) {
      const std::size_t first = begin++;
      const Present p = present_[first];
      const std::uint8_t inside = level < 2 ? p.field->embedded_in[level] : 0;
      if (inside == 0) {
        member(*p.field, *p.value);
        continue;
      }
      // The fields of an embedded struct are adjacent.
      while (begin < end && present_[begin].field->embedded_in[level] == inside) ++begin;
      out_.message(inside, [&] { members(first, begin, level + 1); });
    }
  }

  void member(const Field& f, const Value& v) {
    if (f.kind == Kind::list) {
      in_managed_ = &v == managed_;
      for (const Value& item : v.items()) value(f, f.element_kind, f.number, item);
      in_managed_ = false;
    } else if (f.kind == Kind::map) {
      for (const api::Member& m : v.members()) {
        out_.message(f.number, [&] {
          out_.bytes(1, m.name);
          value(f, f.element_kind, 2, m.value);
        });
      }
    } else {
      value(f, f.kind, f.number, v);
    }
  }

  void value(const Field& f, Kind kind, std::uint32_t number, const Value& v) {
    switch (kind) {
      case Kind::string:
        if (v.as_string().size() < Writer::kMinSharedBytes || !is_object_shared())
          return out_.bytes(number, v.as_string());
        return shared(number, {object_, v.as_string()});
      case Kind::boolean:
        return out_.integer(number, v.as_bool() ? 1 : 0);
      case Kind::int32:
      case Kind::int64:
        return out_.integer(number, static_cast<std::uint64_t>(v.as_int()));
      case Kind::number:
        return out_.real(number, v.as_double());
      case Kind::bytes:
        if (auto bytes = base64_decode(v.as_string())) shared(number, std::move(*bytes));
        return;
      case Kind::quantity:
        return out_.message(number, [&] { out_.bytes(1, v.as_string()); });
      case Kind::int_or_string:
        return out_.message(number, [&] {
          out_.integer(1, v.is_string() ? 1 : 0);
          out_.integer(2, static_cast<std::uint64_t>(v.as_int()));
          out_.bytes(3, v.as_string());
        });
      case Kind::time:
      case Kind::micro_time:
        return out_.message(number, [&] { timestamp(v.as_string()); });
      case Kind::object:
        return out_.message(number, [&] { fields(*f.type, v); });
      case Kind::list:  // in a map: a message that holds strings
        return out_.message(number, [&] {
          for (const Value& item : v.items()) out_.bytes(1, item.as_string());
        });
      case Kind::any:
        if (f.type) return out_.message(number, [&] { one_of(f, v); });
        return out_.message(number, [&] {
          if (in_managed_ && v.as_string().starts_with('{')) return out_.bytes(1, v.as_string());
          out_.bytes(1, api::to_json(v));
        });
      case Kind::duration:
      case Kind::map:
        return;  // no built-in kind has one here
    }
  }

  // A response would be the only holder of a partial object, but not be charged for it.
  bool is_object_shared() const { return object_ && object_->kind() != "PartialObjectMetadata"; }

  void shared(std::uint32_t number, http::Buffer bytes) {
    out_.head(number, bytes.size());
    out_.shared(std::move(bytes));
  }

  void timestamp(std::string_view text) {
    const auto at = parse_time(text);
    if (!at) return;
    const auto since = at->time_since_epoch();
    const auto seconds = std::chrono::floor<std::chrono::seconds>(since);
    out_.integer(1, static_cast<std::uint64_t>(seconds.count()));
    const auto nanos = std::chrono::duration_cast<std::chrono::nanoseconds>(since - seconds);
    if (nanos.count() != 0) out_.integer(2, static_cast<std::uint64_t>(nanos.count()));
  }

  // Writes a field that holds either a schema or a value of another type.
  void one_of(const Field& f, const Value& v) {
    const Union form = union_of(f);
    const std::uint32_t schema = form == Union::or_bool ? 2 : 1;
    if (form == Union::or_bool) out_.integer(1, v.as_bool(v.is_object()) ? 1 : 0);
    if (v.is_object()) out_.message(schema, [&] { fields(*f.type, v); });
    for (const Value& item : v.items()) {
      if (form == Union::or_strings) {
        out_.bytes(2, item.as_string());
      } else {
        out_.message(2, [&] { fields(*f.type, item); });
      }
    }
  }

  Writer& out_;
  std::vector<Present> present_;  // a stack: the members of each open message
  api::ObjectPtr object_;         // owns the strings; null for the metadata of a list
  const Value* metadata_ = nullptr;
  const Value* managed_ = nullptr;  // its managedFields, in which fieldsV1 is JSON text
  bool in_managed_ = false;
};

// The envelope, up to its field 2, which holds the object.
void begin_body(Writer& out, std::string_view api_version, std::string_view kind) {
  out.raw(kMagic);
  out.message(1, [&] {
    out.bytes(1, api_version);
    out.bytes(2, kind);
  });
}

}  // namespace

Union union_of(const Field& f) {
  if (f.kind == Kind::map) return Union::or_strings;
  return f.name == "items" ? Union::or_array : Union::or_bool;
}

http::Buffers write_body(const api::ObjectPtr& object) {
  const Type* type = type_of(object->api_version(), object->kind());
  if (type == nullptr) return {};
  Writer out;
  begin_body(out, object->api_version(), object->kind());
  out.message(2, [&] { DocumentWriter(out).object(*type, object); });
  StepLimit::charge(2 * out.size());
  return out.take();
}

http::Buffers write_list(std::string_view api_version, std::string_view kind, const Value& metadata,
                         std::size_t count,
                         const std::function<api::ObjectPtr(std::size_t)>& object_at) {
  const Type* type = type_of(api_version, kind);
  SKIFF_ENSURE(type != nullptr, "the kind has no protobuf encoding");
  constexpr std::size_t kPieceBytes = 64 * 1024;  // stays in the CPU's cache
  http::Buffers pieces(1);
  Writer out;
  DocumentWriter writer(out);
  out.message(1, [&] { writer.fields(*type_of("meta.k8s.io/v1", "ListMeta"), metadata); });
  for (std::size_t i = 0; i < count; ++i) {
    if (out.size() >= kPieceBytes) {
      StepLimit::charge(out.size());
      pieces = out.take(std::move(pieces));
    }
    out.message(2, [&] { writer.object(*type, object_at(i)); });
  }
  pieces = out.take(std::move(pieces));
  begin_body(out, api_version, std::string(kind) + "List");
  out.head(2, http::total_size(pieces));
  pieces.front() = out.take().front();
  return pieces;
}

http::Buffers write_event(std::string_view type, const http::Buffers& body) {
  Writer out;
  out.raw("size");
  out.bytes(1, type);
  out.message(2, [&] {
    out.head(1, http::total_size(body));
    for (const http::Buffer& piece : body) out.shared(piece);
  });
  out.set_frame_length();
  return out.take();
}

}  // namespace skiff::apiserver::protobuf
