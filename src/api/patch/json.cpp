// JSON patch, RFC 6902, with JSON pointers, RFC 6901. Errors use upstream's wording.
#include <optional>

#include "skiff/api/patch.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxOperations = 10'000;
constexpr std::size_t kMaxCopiedBytes = 3U << 20U;  // "copy" could double a document every time
// A short operation can traverse or shift a large value. Traversal costs Value::footprint().
constexpr std::size_t kMaxPatchCost = 256U << 20U;
constexpr std::size_t kShiftCost = 4;  // per array element or object member

struct Pointer {
  std::string text;
  std::vector<std::string> tokens;

  std::span<const std::string> parent() const {
    return std::span<const std::string>(tokens).first(tokens.size() - 1);
  }
  bool operator==(const Pointer& o) const { return tokens == o.tokens; }
  bool inside(const Pointer& o) const {
    return tokens.size() > o.tokens.size() &&
           std::equal(o.tokens.begin(), o.tokens.end(), tokens.begin());
  }
};

class JsonPatch {
 public:
  explicit JsonPatch(Value& doc) : doc_(doc) {}
  Result<void> apply(const Value& operation);
  bool too_expensive() const { return cost_.exceeded(); }

 private:
  static Result<Pointer> parse_pointer(std::string_view text);
  static Result<Pointer> pointer_of(const Value& operation, std::string_view member,
                                    std::string_view op);
  static std::optional<std::size_t> index_of(std::string_view token, std::size_t size) noexcept;
  Value* find(std::span<const std::string> tokens) noexcept;
  // The array or object that holds the target; null when there is none.
  Value* parent_of(const Pointer& path) noexcept;

  Result<void> add(const Pointer& path, Value value, std::string_view op);
  Result<Value> remove(const Pointer& path, std::string_view op);
  Result<void> replace(const Pointer& path, const Value& value);
  Result<void> test(const Pointer& path, const Value& value);
  Result<void> move(const Pointer& from, const Pointer& path);
  Result<void> copy(const Pointer& from, const Pointer& path);

  Value& doc_;
  std::size_t copied_ = 0;
  Budget cost_{kMaxPatchCost};
};

Error missing(std::string_view op, std::string_view what, const Pointer& path) {
  return invalid(std::string(op) + " operation does not apply: doc is missing " +
                 std::string(what) + ": " + path.text + ": missing value");
}

Error bad_index(std::string_view op, const Pointer& path) {
  return invalid("error in " + std::string(op) + " for path: '" + path.text +
                 "': Unable to access invalid index: " + path.tokens.back() +
                 ": invalid index referenced");
}

Result<Pointer> JsonPatch::parse_pointer(std::string_view text) {
  Pointer pointer{std::string(text), {}};
  if (!text.empty() && text[0] != '/')
    return invalid("invalid JSON pointer \"" + pointer.text +
                   "\": it must be empty or begin with '/'");
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (c == '/') {
      pointer.tokens.emplace_back();
    } else if (text.substr(i, 2) == "~0" || text.substr(i, 2) == "~1") {
      pointer.tokens.back() += text[++i] == '0' ? '~' : '/';
    } else {
      pointer.tokens.back() += c;
    }
  }
  return pointer;
}

Result<Pointer> JsonPatch::pointer_of(const Value& operation, std::string_view member,
                                      std::string_view op) {
  const Value* pointer = operation.find(member);
  if (pointer == nullptr || !pointer->is_string()) {
    return invalid("a JSON patch operation \"" + std::string(op) + "\" needs a string \"" +
                   std::string(member) + "\"");
  }
  return parse_pointer(pointer->as_string());
}

// As upstream, an index may have leading zeros, and a negative one counts from the end of `size`
// positions.
std::optional<std::size_t> JsonPatch::index_of(std::string_view token, std::size_t size) noexcept {
  const bool from_end = token.starts_with('-');
  if (from_end) token.remove_prefix(1);
  const auto index = parse_integer<std::size_t>(token);
  if (!index || *index > size) return std::nullopt;
  const std::size_t position = from_end ? size - *index : *index;
  return position < size ? std::optional(position) : std::nullopt;
}

Value* JsonPatch::find(std::span<const std::string> tokens) noexcept {
  Value* at = &doc_;
  for (const std::string& token : tokens) {
    if (at->is_array()) {
      const auto index = index_of(token, at->size());
      if (!index) return nullptr;
      at = &at->mutable_items()[*index];
    } else {
      at = at->find(token);
      if (at == nullptr) return nullptr;
    }
  }
  return at;
}

Value* JsonPatch::parent_of(const Pointer& path) noexcept {
  if (path.tokens.empty()) return nullptr;
  Value* parent = find(path.parent());
  return parent != nullptr && (parent->is_object() || parent->is_array()) ? parent : nullptr;
}

Result<void> JsonPatch::add(const Pointer& path, Value value, std::string_view op) {
  if (path.tokens.size() + value.depth() > kMaxObjectDepth) {
    return invalid(std::string(op) + " operation does not apply: exceeded max depth");
  }
  if (path.tokens.empty()) {
    doc_ = std::move(value);
    return {};
  }
  Value* parent = parent_of(path);
  if (parent == nullptr) return missing(op, op == "add" ? "path" : "destination path", path);
  const std::string& last = path.tokens.back();
  if (parent->is_object()) {
    parent->set(last, std::move(value));
    return {};
  }
  auto& items = parent->mutable_items();
  const auto index = last == "-" ? std::optional(items.size()) : index_of(last, items.size() + 1);
  if (!index) return bad_index(op, path);
  cost_.spend((items.size() - *index) * kShiftCost);
  items.insert(items.begin() + static_cast<std::ptrdiff_t>(*index), std::move(value));
  return {};
}

Result<Value> JsonPatch::remove(const Pointer& path, std::string_view op) {
  Value* parent = parent_of(path);
  if (parent == nullptr) return missing(op, op == "move" ? "from path" : "path", path);
  const std::string& last = path.tokens.back();
  if (parent->is_object()) {
    Value* target = parent->find(last);
    if (target == nullptr) {
      return invalid("error in " + std::string(op) + " for path: '" + path.text +
                     "': Unable to remove nonexistent key: " + last + ": missing value");
    }
    Value removed = std::move(*target);
    cost_.spend(parent->size() * kShiftCost);
    parent->erase(last);
    return removed;
  }
  auto& items = parent->mutable_items();
  const auto index = index_of(last, items.size());
  if (!index) return bad_index(op, path);
  const auto at = items.begin() + static_cast<std::ptrdiff_t>(*index);
  Value removed = std::move(*at);
  cost_.spend((items.size() - *index) * kShiftCost);
  items.erase(at);
  return removed;
}

// RFC 6902 requires the target to exist, but upstream also accepts an absent object member, and
// clients rely on that.
Result<void> JsonPatch::replace(const Pointer& path, const Value& value) {
  if (path.tokens.size() + value.depth() > kMaxObjectDepth) {
    return invalid("replace operation does not apply: exceeded max depth");
  }
  if (path.tokens.empty()) {
    doc_ = value;
    return {};
  }
  Value* parent = parent_of(path);
  if (parent == nullptr) return missing("replace", "path", path);
  if (parent->is_object()) {
    parent->set(path.tokens.back(), value);
    return {};
  }
  const auto index = index_of(path.tokens.back(), parent->size());
  if (!index) return missing("replace", "key", path);
  parent->mutable_items()[*index] = value;
  return {};
}

// An absent member equals null, as in upstream.
Result<void> JsonPatch::test(const Pointer& path, const Value& value) {
  const Value* target = &doc_;
  if (!path.tokens.empty()) {
    const Value* parent = parent_of(path);
    if (parent == nullptr) return missing("test", "path", path);
    target = find(path.tokens);
    if (target == nullptr && parent->is_array()) return bad_index("test", path);
  }
  if (target == nullptr ? value.is_null() : *target == value) return {};
  return invalid("testing value " + path.text + " failed: test failed");
}

Result<void> JsonPatch::move(const Pointer& from, const Pointer& path) {
  if (from == path && find(from.tokens) != nullptr) return {};
  if (path.inside(from)) {
    return invalid("move operation does not apply: \"" + from.text +
                   "\" cannot be moved into itself");
  }
  SKIFF_TRY(Value value, remove(from, "move"));
  cost_.spend(value.footprint());
  return add(path, std::move(value), "move");
}

Result<void> JsonPatch::copy(const Pointer& from, const Pointer& path) {
  const Value* source = find(from.tokens);
  if (source == nullptr) return missing("copy", "from path", from);
  copied_ += to_json(*source).size();
  if (copied_ > kMaxCopiedBytes) {
    return invalid(
        fmt::format("Unable to complete the copy, the accumulated size increase of copy is {}, "
                    "exceeding the limit {}",
                    copied_, kMaxCopiedBytes));
  }
  return add(path, *source, "copy");
}

Result<void> JsonPatch::apply(const Value& operation) {
  const auto& op = operation["op"].as_string();
  SKIFF_TRY(const Pointer path, pointer_of(operation, "path", op));
  if (op == "remove") {
    SKIFF_CHECK(remove(path, op));
    return {};
  }
  if (op == "move" || op == "copy") {
    SKIFF_TRY(const Pointer from, pointer_of(operation, "from", op));
    return op == "move" ? move(from, path) : copy(from, path);
  }
  if (op != "add" && op != "replace" && op != "test") {
    return invalid("Unexpected kind: " + (op.empty() ? "unknown" : op));
  }
  // As upstream, an absent value is null, which some clients' serializers leave out.
  const Value& value = operation["value"];
  if (op == "add") return add(path, value, op);
  return op == "replace" ? replace(path, value) : test(path, value);
}

}  // namespace

Result<void> json_patch(Value& doc, const Value& operations) {
  if (!operations.is_array()) return bad_request("a JSON patch must be an array of operations");
  if (operations.size() > kMaxOperations) {
    return Error{Code::too_large,
                 fmt::format("The allowed maximum operations in a JSON patch is {}, got {}",
                             kMaxOperations, operations.size())};
  }
  Value result = doc;
  JsonPatch patch(result);
  for (const Value& operation : operations.items()) {
    if (!operation.is_object()) return bad_request("a JSON patch operation must be an object");
    SKIFF_CHECK(patch.apply(operation));
    if (patch.too_expensive()) {
      return Error{
          Code::too_large,
          "failed to apply JSON patch: it moves too much data; split it into smaller patches"};
    }
  }
  doc = std::move(result);
  return {};
}

}  // namespace skiff::api
