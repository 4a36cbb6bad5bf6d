// Evaluates label and field selectors directly on stored bytes.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/api/schema.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

class Selection {
 public:
  // Fails with bad_request if a selector is malformed or names a field that is not selectable.
  static Result<Selection> make(const api::Resource& served, std::string_view labels,
                                std::string_view fields);

  bool everything() const noexcept { return labels_.empty() && fields_.empty(); }
  bool matches(const store::Item& item) const;
  std::size_t label_values() const;  // of all requirements
  // Whether matches() needs the result of from_storage(): a webhook may change labels, and
  // conversion or defaults may change the selectable fields of a CRD.
  bool needs_conversion(const api::Resource& served) const;
  // Estimates the cost of matches(), in the unit of Pacer.
  std::size_t work(const store::Item& item) const;

  // Where matching objects can be: one key if the selector names the object.
  store::Range range(const api::Resource& served, std::string_view ns) const;
  // Returns the index attribute that the selector requires, if any.
  std::optional<std::pair<std::string, std::string>> attribute() const;

 private:
  struct FieldTest {
    std::vector<std::string_view> path;
    std::string_view default_value;   // what a missing field reads as
    std::string_view fallback_field;  // a top-level field that counts when the first is missing
    std::string label;
    std::string value;
    bool equal = true;
  };
  // Reads only the attributes, which an item need not have.
  bool is_on_other_node(const store::Item& item) const;
  bool labels_match(std::string_view json) const;
  bool fields_match(const store::Item& item) const;

  api::LabelSelector labels_;        // the parser has sorted its keys and values
  std::vector<FieldTest> fields_;    // sorted by label, so that each field is looked up once
  std::optional<std::string> node_;  // the required spec.nodeName
};

// Returns a stored object's index attributes.
store::Attributes attributes_of(const api::Resource& stored, const api::Value& root);

}  // namespace skiff::registry
