// Schema validation errors of server-side apply, in the wording of upstream's typed values.
#include <fmt/format.h>

#include <optional>
#include <set>

#include "apply/typed.hpp"
#include "codec/go_text.hpp"
#include "field_path.hpp"

namespace skiff::api {
namespace {

// The current field path, formatted only on error.
struct ProblemFrame {
  const ProblemFrame* parent;
  std::string_view name;             // of a member
  Name step;                         // or of an item with keys
  std::optional<std::size_t> index;  // or of an item in an atomic list
};

std::string path_to(const ProblemFrame* frame) {
  if (!frame) return "";
  const std::string parent = path_to(frame->parent);
  if (!frame->step.empty()) return parent + format_step(frame->step);
  return frame->index ? at(parent, *frame->index) : fmt::format("{}.{}", parent, frame->name);
}

class ProblemFinder {
 public:
  explicit ProblemFinder(RepeatedItems repeated) : repeated_(repeated) {}

  void check(const Value& v, const Shape& shape, const ProblemFrame* frame) {
    if (v.is_null()) return;
    switch (shape.kind) {
      case Kind::any:
        if (shape.schema) check_members(v, shape, frame);
        return;
      case Kind::object:
      case Kind::map:
        if (!v.is_object())
          return add_error(frame, "expected map, got &{" + go_text(v, false) + "}");
        return check_members(v, shape, frame);
      case Kind::list:
        if (!v.is_array())
          return add_error(frame, "expected list, got &{" + go_text(v, false) + "}");
        return check_items(v, shape, frame);
      case Kind::boolean:
        if (!v.is_bool()) add_error(frame, "expected boolean, got &{" + go_text(v, false) + "}");
        return;
      case Kind::int32:
      case Kind::int64:
      case Kind::number:
        if (!v.is_number()) {
          add_error(frame, "expected numeric (int or float), got " + std::string(go_type(v)));
        }
        return;
      case Kind::string:
      case Kind::bytes:
      case Kind::duration:
        if (!v.is_string()) {
          add_error(frame, "expected string, got &value.valueUnstructured{Value:" +
                               go_text(v, true) + "}");
        }
        return;
      default:  // quantities, times: strings or numbers, read later
        if (v.is_object() || v.is_array()) {
          add_error(frame, "expected any scalar, got &{" + go_text(v, false) + "}");
        }
    }
  }

  std::vector<std::string> take() { return std::move(problems_); }

 private:
  void add_error(const ProblemFrame* frame, std::string_view what) {
    constexpr std::size_t kMaxProblems = 256, kMaxBytes = 1U << 20U;
    if (problems_.size() == kMaxProblems || bytes_ > kMaxBytes) return;
    const std::string path = path_to(frame);
    bytes_ += path.size() + what.size();
    problems_.push_back((path.empty() ? "" : path + ": ") + std::string(what));
  }

  void check_members(const Value& v, const Shape& shape, const ProblemFrame* frame) {
    for (const Member& m : v.members()) {
      const ProblemFrame here{frame, m.name};
      if (!shape.allows(m.name)) {
        add_error(&here, "field not declared in schema");
      } else {
        check(m.value, shape.member(m.name), &here);
      }
    }
  }

  void check_items(const Value& v, const Shape& shape, const ProblemFrame* frame) {
    const std::vector<std::string_view> keys = shape.keys();
    const Shape item_shape = shape.item();
    std::set<std::string, std::less<>> seen;
    std::size_t index = 0;
    for (const Value& item : v.items()) {
      ProblemFrame here{.parent = frame, .index = index};
      if (!shape.atomic) {
        Result<Name> own = item_step(shape, keys, item);
        if (!own) {
          return add_error(frame, fmt::format("element {}: {}", index, own.error().message));
        }
        if (repeated_ == RepeatedItems::refuse && !seen.emplace(*own).second) {
          add_error(frame, "duplicate entries for key " + format_step(*own));
        }
        here.step = std::move(*own);
      }
      check(item, item_shape, &here);
      ++index;
    }
  }

  RepeatedItems repeated_;
  std::vector<std::string> problems_;
  std::size_t bytes_ = 0;
};

}  // namespace

std::vector<std::string> validate_typed(const Value& doc, const Type& type,
                                        RepeatedItems repeated) {
  ProblemFinder checker(repeated);
  checker.check(doc, Shape::of(type), nullptr);
  return checker.take();
}

}  // namespace skiff::api
