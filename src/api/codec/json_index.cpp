// Builds a JsonIndex in two steps: tokenizing finds its exact size, and the layout fills it in.
#include "json_index.hpp"

#include <algorithm>
#include <numeric>

#include "codec/common_parts.hpp"
#include "codec/json_reader.hpp"
#include "codec/unset_field.hpp"
#include "same_name.hpp"
#include "skiff/api/json_skip.hpp"

namespace skiff::api {
namespace {

// Large parts near the root are indexed on first use, since most readers need only a few fields.
// The sizes are those of the index. The threshold is lower for the fields of a list's elements,
// such as spec.containers[].env, which every replica repeats.
constexpr std::size_t kMaxDeferredDepth = 4;
constexpr std::size_t kMinDeferredBytes = 8192;
constexpr std::size_t kMinDeferredElementFieldBytes = 384;
constexpr std::size_t kMinBytesPerTextToken = 1024;
// Larger allocations must happen in Object::root(), which unlike the accessors may throw.
constexpr std::size_t kMaxDeferredBytes = 1 << 20;

// A common part has its own count of levels. Up to this size, the whole cannot be too deep.
constexpr std::size_t kMaxCommonPartBytes = 2 * (JsonReader::kMaxDepth - kMaxDeferredDepth);
constexpr std::size_t kMaxIndexBytesPerByte = sizeof(Value) / 2;  // as in [0,0,0]
constexpr std::size_t kTypicalCommonParts = 16;

constexpr std::size_t aligned_size(std::size_t bytes) {
  return (bytes + alignof(Value) - 1) / alignof(Value) * alignof(Value);
}

constexpr std::size_t kObjectHeader = aligned_size(sizeof(void*));

constexpr std::size_t object_bytes(std::size_t members) {
  const std::size_t positions = members > JsonIndex::kMaxUnsorted ? members : 0;
  return kObjectHeader + members * sizeof(Member) + aligned_size(positions * sizeof(std::uint32_t));
}

// Of equal names, the first in the document comes first.
std::span<const std::uint32_t> sort_positions(std::span<Member> members) {
  const std::span positions(reinterpret_cast<std::uint32_t*>(members.data() + members.size()),
                            members.size());
  std::iota(positions.begin(), positions.end(), 0);
  const auto by_name = [&](std::uint32_t a, std::uint32_t b) {
    const int order = members[a].name.compare(members[b].name);
    return order != 0 ? order < 0 : a < b;
  };
  if (!std::ranges::is_sorted(positions, by_name)) std::ranges::sort(positions, by_name);
  return positions;
}

// Where a value is on the path to metadata.managedFields[].fieldsV1.
enum class JsonPosition : char { other, root, metadata, managed_list, managed_entry, fields };

}  // namespace

// A well-formed array or object that is not indexed yet.
struct Value::Deferred {
  std::string_view json;
  const NullFields* nulls;
  const JsonIndex* index;
  const Deferred* next;
  mutable std::atomic<Value*> value = nullptr;  // at the start of its own allocation
};

// A value or a member's name, in document order.
struct JsonIndex::Token {
  enum class Form : std::uint8_t { plain, escaped, deferred, common };
  Value::Type type;
  Form form = Form::plain;
  JsonPosition position = JsonPosition::other;
  std::uint32_t size = 0;  // of the text in `data.chars`; else the number of children
  Value::Data data{.integer = 0};
  std::string_view text() const { return {data.chars, size}; }
};

// Receives the events of a JsonReader.
class JsonIndex::Tokenizer : public JsonHandler {
 public:
  // `top` is JsonPosition::root for a whole object. Otherwise nothing is deferred or shared.
  Tokenizer(JsonReader& reader, JsonPosition top) : reader_(reader), top_(top) {
    tokens.reserve(std::min<std::size_t>(reader.text().size() / 8, 2048));
  }

  bool Null() { return add({Value::Type::null}); }
  bool Bool(bool b) { return add({.type = Value::Type::boolean, .data{.boolean = b}}); }
  bool RawNumber(const char* text, unsigned size, bool) {
    const Value number = parse_json_number({text, size});
    return !number.is_null() && add({.type = number.type(), .data = number.rep_.data});
  }
  bool Key(const char* text, unsigned size, bool) {
    name_ = {text, size};
    if (depth_ == 1) set_root_field({});  // in case the name is repeated
    return add_text(name_);
  }
  bool String(const char* text, unsigned size, bool) {
    if (depth_ == 1) set_root_field({text, size});
    if (depth_ == 2 && name_ == "uid") set_uid({text, size});
    return add_text({text, size});
  }
  bool StartObject() { return open(Value::Type::object); }
  bool EndObject(unsigned members) { return close(members, object_bytes(members)); }
  bool StartArray() { return open(Value::Type::array); }
  bool EndArray(unsigned items) { return close(items, items * sizeof(Value)); }

  std::vector<Token> tokens;
  std::vector<Reference> common_parts;
  std::size_t bytes = 0;  // that the layout needs
  std::string_view kind, api_version, metadata_json, managed_fields;

 private:
  // An open container whose text may be needed.
  struct Frame {
    std::size_t offset;
    std::size_t bytes_before;
    std::size_t deferred_before;
    std::size_t parts_before;
    const NullFields* nulls;  // only in a pod
  };

  [[gnu::always_inline]] bool add(Token token) {
    if (!in_fields_) tokens.emplace_back() = token;  // push_back() would spill it first
    return true;
  }

  [[gnu::always_inline]] bool add_text(std::string_view decoded) {
    if (in_fields_) return true;
    const char* verbatim = reader_.find_verbatim(decoded);
    if (verbatim == nullptr) bytes += aligned_size(decoded.size());
    return add({.type = Value::Type::string,
                .form = verbatim ? Token::Form::plain : Token::Form::escaped,
                .size = static_cast<std::uint32_t>(decoded.size()),
                .data{.chars = verbatim ? verbatim : decoded.data()}});
  }

  void set_root_field(std::string_view value) {
    if (name_ == "kind") kind = value;
    if (name_ == "apiVersion") api_version = value;
  }

  void set_uid(std::string_view uid) {
    if (tokens[open_].position != JsonPosition::metadata || kind != "Pod") return;
    pod_uid_ = uid;
    frames_[0].nulls = &null_fields_to_read(api_version, kind);
    frames_[1].nulls = frames_[0].nulls->inside("metadata");
  }

  // Those of the container that begins here.
  const NullFields* next_nulls() const {
    const NullFields* outer = pod_uid_.empty() || depth_ == 0 ? nullptr : frames_[depth_ - 1].nulls;
    if (outer == nullptr || tokens[open_].type == Value::Type::array) return outer;
    return outer->inside(name_);
  }

  // Skips the container that begins here if other pods have it too. The candidates are the fields
  // of the metadata, spec and status, and those of their lists' elements.
  bool add_common_part(const NullFields* nulls) {
    if (pod_uid_.empty() || (depth_ != 2 && depth_ != 4)) return false;
    const std::size_t begin = reader_.offset() - 1;
    const std::string_view rest = reader_.text().substr(begin, kMaxCommonPartBytes);
    const std::string_view json = rest.substr(0, skip_json_value(rest, 0));
    if (json.size() <= 2 || json.size() == rest.size()) return false;
    Reference part = find_common_part(json, nulls, pod_uid_);
    if (!part) return false;
    const Value::Rep root = part->root->rep_;
    add({.type = root.type, .form = Token::Form::common, .size = root.size, .data = root.data});
    deferred_bytes_ += json.size() * kMaxIndexBytesPerByte;  // a deferred container shares nothing
    common_parts.reserve(kTypicalCommonParts);
    common_parts.push_back(std::move(part));
    reader_.skip_to(begin + json.size() - 1);
    return true;
  }

  JsonPosition position_of(Value::Type type) const {
    using enum JsonPosition;
    if (depth_ == 0) return top_;
    const JsonPosition parent = tokens[open_].position;
    if (type == Value::Type::array)
      return parent == metadata && name_ == "managedFields" ? managed_list : other;
    if (parent == root && name_ == "metadata") return metadata;
    if (parent == managed_entry && name_ == "fieldsV1") return fields;
    return parent == managed_list ? managed_entry : other;
  }

  bool open(Value::Type type) {
    if (!in_fields_) {
      const JsonPosition position = position_of(type);
      if (depth_ <= kMaxDeferredDepth) {
        frames_[depth_] = {reader_.offset() - 1, bytes, deferred_bytes_, common_parts.size(),
                           next_nulls()};
        skipped_ = position == JsonPosition::other && add_common_part(frames_[depth_].nulls);
        if (skipped_) return true;
      }
      add({.type = type, .position = position, .size = open_});
      open_ = static_cast<std::uint32_t>(tokens.size() - 1);
      in_fields_ = position == JsonPosition::fields;
    }
    return ++depth_ <= JsonReader::kMaxDepth;
  }

  bool close(std::uint32_t children, std::size_t own_bytes) {
    constexpr std::size_t kFieldsDepth = 4;
    if (std::exchange(skipped_, false)) return true;
    if (--depth_ > kFieldsDepth && in_fields_) return true;
    const std::uint32_t at = open_;
    open_ = std::exchange(tokens[at].size, children);
    bytes += own_bytes;
    if (depth_ <= kMaxDeferredDepth && top_ == JsonPosition::root) keep_text(at, frames_[depth_]);
    return true;
  }

  // Records the text of the container that ends here, or replaces its tokens by that text.
  void keep_text(std::uint32_t at, const Frame& frame) {
    Token& token = tokens[at];
    const auto json = reader_.text().substr(frame.offset, reader_.offset() - frame.offset);
    if (token.position == JsonPosition::metadata) metadata_json = json;
    if (token.position == JsonPosition::managed_list) managed_fields = json;
    const bool in_element =
        depth_ == kMaxDeferredDepth && tokens[tokens[open_].size].type == Value::Type::array;
    const std::size_t threshold = in_element ? kMinDeferredElementFieldBytes : kMinDeferredBytes;
    const std::size_t size = bytes - frame.bytes_before;
    const bool fits = size + deferred_bytes_ - frame.deferred_before <= kMaxDeferredBytes;
    // Files, as in a ConfigMap's data, are decoded by now. Deferring would decode them again.
    const bool is_text = depth_ == 1 && size / (tokens.size() - at) >= kMinBytesPerTextToken;
    if (std::exchange(in_fields_, false)) {
      token.type = Value::Type::string;
      bytes = frame.bytes_before;
    } else if (token.position == JsonPosition::other && size >= threshold && fits && !is_text) {
      deferred_bytes_ += size;
      token.form = Token::Form::deferred;
      bytes = frame.bytes_before + aligned_size(sizeof(Value::Deferred));
    } else {
      return;
    }
    token.size = static_cast<std::uint32_t>(json.size());
    token.data.chars = json.data();
    tokens.resize(at + 1);
    common_parts.resize(frame.parts_before);
  }

  JsonReader& reader_;
  JsonPosition top_;
  std::string_view name_;     // the last one
  std::string_view pod_uid_;  // empty for another kind
  std::size_t depth_ = 0;
  std::size_t deferred_bytes_ = 0;
  std::uint32_t open_ = 0;  // the innermost open container, whose `size` holds the next outer one
  bool in_fields_ = false;  // fieldsV1 is only checked
  bool skipped_ = false;    // the next event ends a common part
  std::array<Frame, kMaxDeferredDepth + 1> frames_{};
};

// Turns tokens into Values. Does not throw.
class JsonIndex::Layout {
 public:
  // `memory` has Tokenizer::bytes.
  Layout(const Tokenizer& source, const JsonIndex& index, void* memory)
      : next_(source.tokens.data()),
        index_(index),
        free_(static_cast<char*>(memory), source.bytes) {}

  // Reads the next value into `out`, which is null. `nulls` may be null.
  [[gnu::always_inline]] void place(Value& out, const NullFields* nulls) {
    const Token& token = *next_++;
    out.rep_ = {token.type, true, token.size, token.data};
    if (token.type > Value::Type::string) {
      place_container(out, token, nulls);
    } else if (token.form == Token::Form::escaped) {
      out.rep_.data.chars = text_of(token).data();
    }
  }

  const Value::Deferred* deferred = nullptr;
  Value::Rep managed_entries;

 private:
  char* allocate(std::size_t bytes) {
    SKIFF_ASSERT(bytes <= free_.size(), "the size of an index was miscalculated");
    return std::exchange(free_, free_.subspan(bytes)).data();
  }

  std::string_view text_of(const Token& token) {
    if (token.form == Token::Form::plain) return token.text();
    char* copy = allocate(aligned_size(token.size));
    return {copy, token.text().copy(copy, token.size)};
  }

  void place_container(Value& out, const Token& token, const NullFields* nulls) {
    if (token.form == Token::Form::common) return;
    if (token.form == Token::Form::deferred) {
      deferred = new (allocate(aligned_size(sizeof(Value::Deferred))))
          Value::Deferred{token.text(), nulls, &index_, deferred};
      out.rep_ = {token.type, true, Value::kDeferred, {.deferred = deferred}};
    } else if (token.type == Value::Type::array) {
      auto* items = reinterpret_cast<Value*>(allocate(token.size * sizeof(Value)));
      for (std::size_t i = 0; i < token.size; ++i) place(*new (items + i) Value, nulls);
      out.rep_.data.items = items;
    } else {
      const std::span<Member> members = place_members(token, nulls);
      out.rep_.size = static_cast<std::uint32_t>(members.size());
      out.rep_.data.members = members.data();
    }
  }

  std::span<Member> place_members(const Token& object, const NullFields* nulls) {
    char* header = allocate(object_bytes(object.size));
    new (header) const JsonIndex*(&index_);
    const std::span members(reinterpret_cast<Member*>(header + kObjectHeader), object.size);
    for (Member& m : members) {
      new (&m) Member;
      // Searching interned names does not touch the JSON, which is rarely in the CPU's cache.
      static_cast<std::string_view&>(m.name) = Name::intern(text_of(*next_++));
      place(m.value, nulls && next_->type > Value::Type::string ? nulls->inside(m.name) : nullptr);
      if (object.position == JsonPosition::metadata && m.name == "managedFields") {
        managed_entries = m.value.rep_;
        omit(m);
      } else if (nulls && m.value.is_null() && std::ranges::count(nulls->names, m.name) != 0) {
        omit(m);
      }
    }
    omit_repeated(members);
    return without_omitted(members);
  }

  static void omit(Member& m) { m.value.rep_.borrowed = false; }

  // Of equal names the last wins, as in parse_json().
  static void omit_repeated(std::span<Member> members) {
    if (members.size() > kMaxUnsorted) {
      const auto positions = sort_positions(members);
      for (std::size_t i = 1; i < positions.size(); ++i) {
        Member& earlier = members[positions[i - 1]];
        if (earlier.name == members[positions[i]].name) omit(earlier);
      }
      return;
    }
    for (const Member& later : members) {
      for (Member* earlier = members.data(); earlier != &later; ++earlier) {
        if (same_name(earlier->name, later.name)) omit(*earlier);
      }
    }
  }

  static std::span<Member> without_omitted(std::span<Member> members) {
    std::size_t size = 0;
    for (Member& m : members) {
      if (!m.value.rep_.borrowed) continue;
      Member& target = members[size++];
      if (&target == &m) continue;
      target.name.swap(m.name);
      target.value.swap(m.value);
    }
    if (size != members.size() && size > kMaxUnsorted) sort_positions(members.first(size));
    return members.first(size);
  }

  const Token* next_;
  const JsonIndex& index_;
  std::span<char> free_;
};

JsonIndex::Reference JsonIndex::create(std::shared_ptr<const void> owner, std::string_view json) {
  constexpr std::size_t kMaxBytes = 256 << 20;  // so that the size of the index fits 32 bits
  if (json.size() > kMaxBytes) return nullptr;
  JsonReader reader(json);
  Tokenizer source(reader, JsonPosition::root);
  if (reader.read(source).IsError() || source.tokens[0].type != Value::Type::object) return nullptr;
  return assemble(std::move(owner), source, &null_fields_to_read(source.api_version, source.kind));
}

JsonIndex::Reference JsonIndex::create_part(std::shared_ptr<const void> owner,
                                            std::string_view json, const NullFields* nulls) {
  JsonReader reader(json);
  Tokenizer source(reader, JsonPosition::other);
  return reader.read(source).IsError() ? nullptr : assemble(std::move(owner), source, nulls);
}

JsonIndex::Reference JsonIndex::assemble(std::shared_ptr<const void> owner, Tokenizer& source,
                                         const NullFields* nulls) {
  constexpr std::size_t kHeader = aligned_size(sizeof(JsonIndex));
  const std::size_t parts_at = kHeader + 2 * sizeof(Value) + source.bytes;
  const std::size_t parts = source.common_parts.size();
  char* memory = static_cast<char*>(operator new(parts_at + parts * sizeof(Reference)));
  auto* index = new (memory) JsonIndex;
  auto* root = new (memory + kHeader) Value;
  auto* entries = new (root + 1) Value;
  Layout layout(source, *index, entries + 1);
  layout.place(*root, nulls);
  entries->rep_ = layout.managed_entries;
  index->root = root;
  index->managed_entries = entries;
  index->managed_fields = source.managed_fields;
  index->metadata_json = source.metadata_json;
  index->owner_ = std::move(owner);
  index->deferred_ = layout.deferred;
  index->common_parts_ = {reinterpret_cast<Reference*>(memory + parts_at), parts};
  std::ranges::uninitialized_move(source.common_parts, index->common_parts_);
  return Reference(index);
}

JsonIndex::Reference JsonIndex::retain_if_alive() const noexcept {
  std::size_t count = references_.load(std::memory_order_relaxed);
  while (count != 0 && !references_.compare_exchange_weak(count, count + 1)) {
  }
  return Reference(count != 0 ? this : nullptr);
}

void JsonIndex::release() const noexcept {
  if (references_.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
  for (const Value::Deferred* part = deferred_; part != nullptr; part = part->next) {
    operator delete(part->value.load(std::memory_order_relaxed));
  }
  auto* self = const_cast<JsonIndex*>(this);
  std::ranges::destroy(common_parts_);
  self->owner_.reset();  // until then, retain_if_alive() may be called
  self->~JsonIndex();
  operator delete(self);
}

const JsonIndex& JsonIndex::of(const Value& object) noexcept {
  if (object.rep_.size == Value::kDeferred) return *object.rep_.data.deferred->index;
  const char* header = reinterpret_cast<const char*>(object.rep_.data.members) - kObjectHeader;
  return **reinterpret_cast<const JsonIndex* const*>(header);
}

const Value* JsonIndex::find_sorted(std::span<const Member> members,
                                    std::string_view key) noexcept {
  const std::span positions(reinterpret_cast<const std::uint32_t*>(members.data() + members.size()),
                            members.size());
  const auto name_at = [&](std::uint32_t i) -> std::string_view { return members[i].name; };
  const auto found = std::ranges::lower_bound(positions, key, {}, name_at);
  return found != positions.end() && name_at(*found) == key ? &members[*found].value : nullptr;
}

// Concurrent readers may each index the part; the first to finish publishes it.
const Value& Value::expanded() const noexcept {
  const Deferred& part = *rep_.data.deferred;
  Value* present = part.value.load(std::memory_order_acquire);
  if (present != nullptr) return *present;
  JsonReader reader(part.json);
  JsonIndex::Tokenizer source(reader, JsonPosition::other);
  const bool intact = !reader.read(source).IsError();
  SKIFF_ASSERT(intact, "the JSON of an object changed after it was checked");
  auto* value = new (operator new(sizeof(Value) + source.bytes)) Value;
  JsonIndex::Layout(source, *part.index, value + 1).place(*value, part.nulls);
  if (part.value.compare_exchange_strong(present, value)) return *value;
  operator delete(value);
  return *present;
}

}  // namespace skiff::api
